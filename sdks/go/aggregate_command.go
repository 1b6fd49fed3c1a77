package kimberlite

import (
	"context"
	"runtime"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// ExecutedAll is the result of [ExecuteAll]. Each part has its own [AggregatePart.Snapshot].
type ExecutedAll struct {
	_ keyed
	// CommitPosition is the position of the command's events, for [Client.WaitForReader]. If it has
	// none, this is the position of its read.
	CommitPosition Position
	// Repeated is true if an earlier command had the request id.
	Repeated bool
}

// ExecuteAll runs one command on several aggregates. It loads the parts at one position, and calls
// decide, which reads each [AggregatePart.State] and calls [AggregatePart.Emit]. The events commit
// in one transaction unless a loaded part has changed. Conflicts are as in [Aggregate.Execute].
func ExecuteAll(
	ctx context.Context, client *Client, parts []AnyPart, params CommandParams, decide func() error,
) (ExecutedAll, error) {
	if decide == nil {
		return ExecutedAll{}, failed(ErrInvalidArgument, "decide is nil")
	}
	if params.ExpectedVersion != nil {
		return ExecutedAll{}, failed(ErrInvalidArgument,
			"ExpectedVersion is only for a command on one aggregate; set it on each part")
	}
	inner := make([]commandPart, len(parts))
	for i, part := range parts {
		if part == nil || part.inner() == nil {
			return ExecutedAll{}, failed(ErrInvalidArgument, "part %d is nil", i)
		}
		inner[i] = part.inner()
	}
	command := newCommand(params, inner)
	if err := command.run(ctx, client, decide); err != nil {
		return ExecutedAll{}, err
	}
	return ExecutedAll{
		CommitPosition: Position(command.numbers.CommitPosition),
		Repeated:       command.has(native.CommandRepeated),
	}, nil
}

// commandPart is what a command does with a part, whatever its types are.
type commandPart interface {
	progress() *partProgress
	// start validates the part, sets its numbers and adds its strings to the text.
	start(text *commandText) error
	// applyStep applies the part's share of a step's page.
	applyStep(events []Event, committed bool) error
	// applyDecision applies the emitted events to the state, and returns them for the append.
	applyDecision() ([]NewEvent, error)
}

type partStage int

const (
	partUnused partStage = iota
	partRunning
	partDeciding
	partComplete
)

// partProgress is what a part has besides its state.
type partProgress struct {
	numbers native.CommandPart
	stage   partStage
}

func (p *partProgress) progress() *partProgress { return p }

func (p *partProgress) has(flag uint32) bool { return p.numbers.Flags&flag != 0 }

// strayEmit is the panic that ends a decision which emits to another part than its own. Such a part
// knows no command to which it could report that.
type strayEmit struct{ error }

func (s strayEmit) Unwrap() error { return s.error }

// commandText holds all strings of a command, in the order of kmb_command_step.
type commandText []byte

// add returns the length of the value.
func (t *commandText) add(value string) uint64 {
	*t = append(*t, value...)
	return uint64(len(value))
}

// command is a load or a command, between the library's steps.
type command struct {
	numbers  native.Command
	parts    []commandPart
	text     commandText
	metadata string
}

func newCommand(params CommandParams, parts []commandPart) *command {
	c := &command{parts: parts, metadata: params.Metadata}
	c.numbers.Size = uint32(unsafe.Sizeof(c.numbers))
	c.numbers.RequestIDLen = c.text.add(params.RequestID)
	c.numbers.FingerprintLen = c.text.add(string(params.Fingerprint))
	if params.Fingerprint != nil {
		c.numbers.Flags |= native.CommandHasFingerprint
	}
	return c
}

func (c *command) has(flag uint32) bool { return c.numbers.Flags&flag != 0 }

func (c *command) setStage(stage partStage) {
	for _, part := range c.parts {
		part.progress().stage = stage
	}
}

func (c *command) run(ctx context.Context, client *Client, decide func() error) error {
	for _, part := range c.parts {
		if err := part.start(&c.text); err != nil {
			return err
		}
	}
	// A decision's error stands only if the library confirms that its states were current.
	var failure error
	for !c.has(native.CommandDone) {
		var events []NewEvent
		if c.has(native.CommandDecide) {
			events, failure = c.decide(decide)
			if len(events) == 0 && c.has(native.CommandCurrent) {
				c.numbers.Flags |= native.CommandDeclined
				break
			}
		}
		page, err := c.step(ctx, client, events)
		if err != nil {
			return err
		}
		if err := c.applyPage(page.Events()); err != nil {
			return err
		}
	}
	if failure != nil && c.has(native.CommandDeclined) {
		return failure
	}
	c.setStage(partComplete)
	return nil
}

// decide returns the events of all parts, in their order.
func (c *command) decide(decide func() error) ([]NewEvent, error) {
	if err := c.collectDecision(decide); err != nil {
		return nil, err
	}
	var all []NewEvent
	counts := make([]int, len(c.parts))
	for i, part := range c.parts {
		events, err := part.applyDecision()
		if err != nil {
			return nil, err
		}
		all = append(all, events...)
		counts[i] = len(events)
	}
	for i, part := range c.parts {
		part.progress().numbers.NewEvents = uint64(counts[i])
	}
	for i := range all {
		all[i].Metadata = c.metadata
	}
	return all, nil
}

// collectDecision lets the command's parts take events while decide runs.
func (c *command) collectDecision(decide func() error) (err error) {
	c.setStage(partDeciding)
	defer func() {
		c.setStage(partRunning)
		switch value := recover().(type) {
		case nil:
		case strayEmit:
			err = value.error
		default:
			panic(value)
		}
	}()
	return decide()
}

func (c *command) applyPage(events []Event) error {
	for _, part := range c.parts {
		count := part.progress().numbers.PageEvents
		if err := part.applyStep(events[:count], c.has(native.CommandCommitted)); err != nil {
			return err
		}
		events = events[count:]
	}
	return nil
}

// step loads a page or, with events, appends them. It updates the numbers of the command and its
// parts.
func (c *command) step(ctx context.Context, client *Client, events []NewEvent) (Page, error) {
	packed, err := packEvents(events)
	if err != nil {
		return Page{}, err
	}
	defer packed.release()
	parts := make([]native.CommandPart, len(c.parts))
	for i, part := range c.parts {
		parts[i] = part.progress().numbers
	}
	traced := TracedCall{Operation: "append", Events: len(events)}
	if len(events) == 0 {
		traced.Operation = "read"
	}
	if len(parts) == 1 {
		traced.Stream = StreamID(parts[0].StreamID)
	}
	call, err := client.beginTraced(ctx, traced)
	if err != nil {
		return Page{}, err
	}
	defer call.Release()
	call.Stepwise = true
	var settings appendSettings
	settings.trace(call)
	text := c.text
	c.numbers.TraceparentLen = text.add(settings.traceparent)
	c.numbers.Attributes = uint64(packed.attributes)
	appending := &client.connected().appending
	appending.RLock()
	defer appending.RUnlock()
	var pinner runtime.Pinner
	numbers := c.numbers
	code := native.SubmitCommandStep(client.handle, call.Queue(), pin(&pinner, &numbers),
		pinSlice(&pinner, parts), uintptr(len(parts)), unsafe.SliceData(text), uintptr(len(text)),
		unsafe.SliceData(packed.data), uintptr(len(packed.data)), unsafe.SliceData(packed.lengths),
		&call.Options, call.Tag, &call.Operation, &call.Detail)
	pinner.Unpin()
	if err := client.finish(ctx, call, code); err != nil {
		return Page{}, err
	}
	address := uintptr(call.Completion.Values[0])
	c.numbers = *native.At[native.Command](address)
	address += unsafe.Sizeof(c.numbers)
	for i, numbers := range native.Slice[native.CommandPart](address, uintptr(len(parts))) {
		c.parts[i].progress().numbers = numbers
	}
	if len(events) > 0 {
		return Page{}, nil
	}
	return copied(call.Completion.Result, true)
}
