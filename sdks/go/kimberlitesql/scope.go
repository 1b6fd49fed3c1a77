package kimberlitesql

import (
	"context"

	"github.com/kimberlitedb/kimberlite-go"
)

type (
	actorKey  struct{}
	momentKey struct{}
	actor     struct{ user, purpose string }
)

// ActingFor returns a context whose queries and transactions run on behalf of a person. The audit
// trail records the name and the purpose, which may be empty.
func ActingFor(ctx context.Context, user, purpose string) context.Context {
	return context.WithValue(ctx, actorKey{}, &actor{user, purpose})
}

// AsOf returns a context whose queries and transactions see the streams as of a past moment.
func AsOf(ctx context.Context, at kimberlite.Moment) context.Context {
	return context.WithValue(ctx, momentKey{}, at)
}

// scope says for whom a query runs and which state it sees.
type scope struct {
	actor *actor
	at    kimberlite.Moment
}

// with returns the scope, overridden by the values of a context.
func (s scope) with(ctx context.Context) scope {
	if person, ok := ctx.Value(actorKey{}).(*actor); ok {
		s.actor = person
	}
	if at, ok := ctx.Value(momentKey{}).(kimberlite.Moment); ok {
		s.at = at
	}
	return s
}

// query starts a statement. Its rows arrive in batches, so a result can have any size.
func (s scope) query(
	ctx context.Context, client *kimberlite.Client, query string, args ...any,
) (*kimberlite.Rows, error) {
	if s.actor != nil {
		var err error
		if client, err = client.ActingFor(s.actor.user, s.actor.purpose); err != nil {
			return nil, err
		}
		defer client.Close()
	}
	return client.QueryWith(ctx, kimberlite.QueryOptions{At: s.at, Batches: true}, query, args...)
}
