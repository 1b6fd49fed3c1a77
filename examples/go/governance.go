//go:build example

// Retention, legal holds, proofs, a denied call and erasure.
//
//	kimberlite key new --signing clinic.example/db sign.key > sign.pub
//	go run governance.go
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func retain(ctx context.Context, client *kimberlite.Client) error {
	invoices, err := seed(ctx, client, "invoices")
	if err != nil {
		return err
	}
	// cut-begin retain
	policy := kimberlite.SetPolicyOptions{KeepFor: 2192 * 24 * time.Hour, Locked: true}
	if _, err := client.SetStreamPolicy(ctx, invoices, policy); err != nil {
		return err
	}
	hold := kimberlite.PlaceHoldOptions{Subject: kimberlite.Ptr("patient/7")}
	if _, err := client.PlaceHold(ctx, "case-12", hold); err != nil {
		return err
	}
	// Release the hold when the case closes.
	_, err = client.ReleaseHold(ctx, "case-12")
	// cut-end
	return err
}

func prove(ctx context.Context, client *kimberlite.Client) error {
	visits, err := seed(ctx, client, "visits")
	if err != nil {
		return err
	}
	publicKey, err := os.ReadFile("sign.pub")
	if err != nil {
		return err
	}
	// cut-begin prove
	checkpoint, err := client.SignedCheckpoint(ctx, kimberlite.SignedCheckpointOptions{})
	if err != nil {
		return err
	}
	origin, _, _ := strings.Cut(checkpoint, "\n")
	proof, err := client.Prove(ctx, visits, 0)
	if err != nil {
		return err
	}
	// The recipient needs no database.
	proven, err := kimberlite.VerifyProof(proof, string(publicKey), origin)
	if err != nil {
		return err
	}
	fmt.Println("proven:", proven.StreamName, proven.Subject)
	// cut-end
	return nil
}

func eraseWithoutPermission(ctx context.Context) error {
	// This client lacks allow_removal, as admin tokens do by default.
	service, err := connect("memory:clinic")
	if err != nil {
		return err
	}
	defer service.Close()
	// cut-begin denied
	user, err := service.ActingFor("user/42", "support")
	if err != nil {
		return err
	}
	_, err = user.EraseSubject(ctx, "request-81", "patient/7", kimberlite.EraseSubjectOptions{})
	if errors.Is(err, kimberlite.ErrPermissionDenied) {
		fmt.Println("denied: ask an administrator")
	} else if err != nil {
		return err
	}
	// cut-end
	return nil
}

func erase(ctx context.Context, client *kimberlite.Client) error {
	// cut-begin erase
	reference := "request-81"
	outcome, err := client.EraseSubjects(ctx, reference, []string{"patient/7"},
		kimberlite.EraseSubjectsOptions{})
	if err != nil {
		return err
	}
	fmt.Println(outcome.Receipt.Erased, "erased,", outcome.Receipt.Kept, "kept")
	status, err := client.RemovalStatus(ctx, kimberlite.RemovalStatusOptions{Reference: &reference})
	if err != nil {
		return err
	}
	if status.IsRemoved {
		fmt.Println("removed from every member")
	}
	// cut-end
	return nil
}

// seed creates a stream with one event about the patient.
func seed(ctx context.Context, c *kimberlite.Client, name string) (kimberlite.StreamID, error) {
	stream, err := c.CreateStream(ctx, name, kimberlite.DataClassPHI)
	if err != nil {
		return stream, err
	}
	event := kimberlite.NewEvent{Data: []byte("check-up"), Subject: "patient/7"}
	_, err = c.AppendEvents(ctx, stream, []kimberlite.NewEvent{event})
	return stream, err
}

func connect(address string) (*kimberlite.Client, error) {
	return kimberlite.Connect(kimberlite.Config{Addresses: []string{address}, TenantID: 1})
}

func run(ctx context.Context) error {
	client, err := connect("memory:clinic?allow_removal=true&signing_key_file=sign.key")
	if err != nil {
		return err
	}
	defer client.Close()
	if err := retain(ctx, client); err != nil {
		return err
	}
	if err := prove(ctx, client); err != nil {
		return err
	}
	if err := eraseWithoutPermission(ctx); err != nil {
		return err
	}
	return erase(ctx, client)
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
