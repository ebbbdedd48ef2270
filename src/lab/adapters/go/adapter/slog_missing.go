//go:build !go1.21

package main

// Go has had the package slog since 1.21.
type slogLogger struct{}

func readSlog() slogLogger { return slogLogger{} }

func setSlog(slogLogger) {}
