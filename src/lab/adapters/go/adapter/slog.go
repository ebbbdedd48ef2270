//go:build go1.21

package main

import "log/slog"

type slogLogger = *slog.Logger

var readSlog, setSlog = slog.Default, slog.SetDefault
