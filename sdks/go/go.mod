module github.com/kimberlitedb/kimberlite-go

go 1.27.0

require (
	github.com/ebitengine/purego v0.11.3
	golang.org/x/sys v0.51.0
)
