package main

import (
	"io"
	"log"
	"os"
)

// logSettings is what a node has set in the packages log and slog, which all nodes share.
type logSettings struct {
	prefix string
	flags  int
	// writer is nil for os.Stderr, which changes when the adapter is muted.
	writer io.Writer
	slog   slogLogger
}

// readFirstLogSettings keeps the prefix that an init function has set. The flags would add the time,
// which no run repeats, and the writer may lead to the replies.
func readFirstLogSettings() logSettings {
	return logSettings{prefix: log.Prefix(), slog: readSlog()}
}

func readLogSettings() logSettings {
	settings := logSettings{log.Prefix(), log.Flags(), log.Writer(), readSlog()}
	if settings.writer == os.Stderr {
		settings.writer = nil
	}
	return settings
}

func (settings logSettings) apply() {
	// This comes first, because it also changes the writer and the flags.
	setSlog(settings.slog)
	if settings.writer == nil {
		settings.writer = os.Stderr
	}
	log.SetOutput(settings.writer)
	log.SetPrefix(settings.prefix)
	log.SetFlags(settings.flags)
}
