package kimberlite_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// A duration below a millisecond does not become 0, and a cancelled call sets no policy.
func TestPoliciesTakeDurationsAndContexts(t *testing.T) {
	client := kimberlitetest.Open(t)
	cancelled, cancel := context.WithCancel(background)
	cancel()
	for _, step := range []struct {
		ctx     context.Context
		options kimberlite.SetPolicyOptions
		want    error
	}{
		{background, kimberlite.SetPolicyOptions{KeepFor: -1}, kimberlite.ErrInvalidArgument},
		{cancelled, kimberlite.SetPolicyOptions{KeepFor: time.Hour, Locked: true}, context.Canceled},
		{background, kimberlite.SetPolicyOptions{KeepFor: 1, Locked: true}, nil},
		{background, kimberlite.SetPolicyOptions{Replace: true}, kimberlite.ErrRetained},
	} {
		if _, err := client.SetPolicy(step.ctx, step.options); !errors.Is(err, step.want) {
			t.Errorf("%+v: got %v, want %v", step.options, err, step.want)
		}
	}
}

// The forms that name their scope never widen a missing one to the whole tenant.
func TestScopedPoliciesRejectAnEmptyScope(t *testing.T) {
	client := kimberlitetest.Open(t)
	options := kimberlite.SetPolicyOptions{KeepFor: time.Hour}
	expect := func(want error) func(kimberlite.SetPolicyResult, error) {
		return func(_ kimberlite.SetPolicyResult, err error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	}
	expect(kimberlite.ErrInvalidArgument)(client.SetStreamPolicy(background, 0, options))
	expect(kimberlite.ErrStreamNotFound)(client.SetStreamPolicy(background, 99, options))
	expect(kimberlite.ErrInvalidArgument)(client.SetPrefixPolicy(background, "", options))
	expect(nil)(client.SetPrefixPolicy(background, "visits", options))
}
