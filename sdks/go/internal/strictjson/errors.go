package strictjson

import (
	"slices"
	"strconv"
	"strings"
)

// anyKey stands for a map's key in a path, because keys are data.
const anyKey = "[*]"

// maxPathSteps limits the paths in errors.
const maxPathSteps = 32

// fieldError is a problem with one field. Its methods accept nil, which means no error.
type fieldError struct {
	problem string
	// steps is the field's path, from the inside out.
	steps []string
}

func problem(text string) *fieldError { return &fieldError{problem: text} }

func (e *fieldError) under(step string) *fieldError {
	if e != nil {
		e.steps = append(e.steps, step)
	}
	return e
}

func (e *fieldError) atIndex(index int) *fieldError {
	return e.under("[" + strconv.Itoa(index) + "]")
}

func (e *fieldError) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

func (e *fieldError) Error() string {
	if len(e.steps) == 0 {
		return "the data " + e.problem
	}
	steps := slices.Clone(e.steps[max(0, len(e.steps)-maxPathSteps):])
	slices.Reverse(steps)
	return "the field " + strings.TrimPrefix(strings.Join(steps, ""), ".") + " " + e.problem
}
