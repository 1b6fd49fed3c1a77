package kimberlitesql

import (
	"net/url"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

const dsnForm = "kimberlite://:TOKEN@HOST:PORT/TENANT?OPTION=VALUE"

// dataSource is a parsed data source name.
type dataSource struct {
	config kimberlite.Config
	scope  scope
}

// parseDSN never quotes a value in its errors, because a malformed URL can have its token anywhere.
func parseDSN(dsn string) (source dataSource, err error) {
	malformed := invalid("the URL must be %s, with special characters percent-encoded", dsnForm)
	parsed, err := url.Parse(dsn)
	if err != nil || parsed.Scheme != "kimberlite" ||
		parsed.Opaque+parsed.Fragment+parsed.User.Username() != "" {
		return source, malformed
	}
	options, err := url.ParseQuery(parsed.RawQuery)
	if err != nil || strings.HasPrefix(parsed.Host, ":") {
		return source, malformed
	}
	config := &source.config
	// Queries on a mistyped embedded path or tenant would otherwise return no rows.
	config.IfMissing = "fail"
	config.AuthToken, _ = parsed.User.Password()
	if tenant := strings.TrimPrefix(parsed.Path, "/"); tenant != "" {
		config.TenantID, err = strconv.ParseUint(tenant, 10, 64)
		if err != nil || config.TenantID == 0 {
			return source, invalid("the URL's path must be a tenant id, as in %s", dsnForm)
		}
	}
	if config.Addresses, err = addresses(parsed.Host, options); err != nil {
		return source, err
	}
	delete(options, "address")
	for name, values := range options {
		if len(values) > 1 {
			return source, invalid("the URL repeats the option %s", name)
		}
		if values[0] == "" {
			return source, invalid("the URL's option %s has no value", name)
		}
		switch name {
		case "tls":
		case "acting_for", "purpose":
			if options.Get("acting_for") == "" {
				return source, invalid("the option %s requires a name in acting_for", name)
			}
			source.scope.actor = &actor{options.Get("acting_for"), options.Get("purpose")}
		case "as_of":
			source.scope.at, err = parseMoment(values[0])
		default:
			err = setOption(config, name, values[0])
		}
		if err != nil {
			return source, err
		}
	}
	return source, nil
}

var hasScheme = regexp.MustCompile(`(?i)://|^:?memory:|^embedded:`)

func addresses(host string, options url.Values) ([]string, error) {
	all := options["address"]
	if host != "" {
		all = append([]string{host}, all...)
	}
	if len(all) == 0 {
		return nil, invalid("the URL needs a host, or an option such as address=embedded:./data")
	}
	if !options.Has("tls") {
		return all, nil
	}
	for i, address := range all {
		switch options.Get("tls") {
		case "true":
			all[i] = "tls://" + strings.TrimPrefix(address, "tls://")
		case "false":
			if !hasScheme.MatchString(address) {
				all[i] = "tcp://" + address
			}
		default:
			return nil, invalid("the option tls must be true or false")
		}
	}
	return all, nil
}

func parseMoment(text string) (kimberlite.Moment, error) {
	if position, err := strconv.ParseUint(text, 10, 64); err == nil {
		return kimberlite.AtPosition(kimberlite.Position(position)), nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return kimberlite.AtTime(at), nil
	}
	return kimberlite.Moment{}, invalid(
		"as_of must be a position or a time such as 2026-01-31T10:00:00Z; write + as %%2B")
}

// setOption finds an option's field by name. Config is generated from the API specification, so
// this covers future options too.
func setOption(config *kimberlite.Config, name, text string) error {
	base, isDuration := strings.CutSuffix(name, "_ms")
	field := reflect.ValueOf(config).Elem().FieldByNameFunc(func(field string) bool {
		return field != "AuthToken" && strings.ToLower(field) == strings.ReplaceAll(base, "_", "")
	})
	switch {
	case field.CanSet() && field.Kind() == reflect.String && !isDuration:
		field.SetString(text)
	case field.CanSet() && field.Kind() == reflect.Bool && !isDuration:
		if text != "true" && text != "false" {
			return invalid("the option %s must be true or false", name)
		}
		field.SetBool(text == "true")
	case field.CanSet() && field.CanInt() &&
		isDuration == (field.Type() == reflect.TypeFor[time.Duration]()):
		number, err := strconv.ParseUint(text, 10, 32)
		if err != nil || number == 0 {
			return invalid("the option %s must be a positive 32-bit integer", name)
		}
		if isDuration {
			number *= uint64(time.Millisecond)
		}
		field.SetInt(int64(number))
	default:
		return invalid("the URL has the unknown option %s", name)
	}
	return nil
}
