package kimberlitesql

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

// Every part of a URL is decoded, and TLS applies to all addresses.
func TestURL(t *testing.T) {
	got, err := parseDSN("kimberlite://:a%2Fb%40+@[::1]:7/42?tls=true&address=b:8&timeout_ms=1500" +
		"&tls_ca_file=ca.pem&pool_connections=3&acting_for=lee&purpose=care&as_of=9")
	want := dataSource{kimberlite.Config{
		Addresses: []string{"tls://[::1]:7", "tls://b:8"}, TenantID: 42, AuthToken: "a/b@+",
		Timeout: 1500 * time.Millisecond, TLSCAFile: "ca.pem", PoolConnections: 3,
		IfMissing: "fail",
	}, scope{&actor{"lee", "care"}, kimberlite.AtPosition(9)}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
}

// Only tls=false opts out of TLS. Without the option, the library decides.
func TestURLWithoutTLS(t *testing.T) {
	for rest, want := range map[string][]string{
		"h:1?tls_ca_file=ca.pem":          {"h:1"},
		"h:1?tls=false&address=tls://b":   {"tcp://h:1", "tls://b"},
		"?tls=false&address=embedded:./d": {"embedded:./d"},
	} {
		got, err := parseDSN("kimberlite://" + rest)
		if err != nil || !reflect.DeepEqual(got.config.Addresses, want) {
			t.Errorf("%s: %v, %v", rest, got.config.Addresses, err)
		}
	}
}

// A mistake is never ignored, and its error does not reveal the token.
func TestBadURLs(t *testing.T) {
	for _, rest := range []string{
		"", "secret@h", ":secret%@h", ":secret/x@h", ":1?secret@h", "h/0", "h/x", "h#x",
		"h?tls=yes", "h?tls=true&tls=false", "h?timeout=5", "h?timeout_ms=0",
		"h?timeout_ms=5s", "h?auth_token=secret", "h?tenant_id=2", "h?as_of=2026-01-01", "h?a;b",
		"h?purpose=secret", "h?acting_for=", "h?if_missing=",
	} {
		_, err := parseDSN("kimberlite://" + rest)
		if !errors.Is(err, kimberlite.ErrInvalidArgument) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", rest, err)
		}
	}
}
