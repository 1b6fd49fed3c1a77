package kimberlite_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
)

type (
	nurse struct {
		OnCall bool `json:"on_call"`
	}
	// suite has a default and a required field, and reads its declared names.
	suite struct {
		Name       string
		RoomNumber *int
		IsOpen     bool    `json:"is_open"`
		Line1      string  `json:"line_1"`
		NightStaff []nurse `json:"night_staff"`
		Labels     map[string]int
	}
	// bed has a key that none of its fields declares.
	bed struct{ id int }
	// versioned changed its spelling in version 2.
	versioned struct{ room any }
	// asserting panics without its kind.
	asserting struct{ room float64 }
	// untyped reads a map, and ignores values of the wrong type.
	untyped struct{ room float64 }
	// exacting rejects unknown keys.
	exacting struct{ RoomNumber int }
)

func (w *suite) UnmarshalJSON(data []byte) error {
	type plain suite
	w.IsOpen = true
	if err := json.Unmarshal(data, (*plain)(w)); err != nil || w.Name != "" {
		return err
	}
	return errors.New("the name is missing")
}

func (b *bed) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &struct {
		ID *int `json:"bed_id"`
	}{&b.id})
}

func (v *versioned) UnmarshalJSON(data []byte) error {
	var keys map[string]any
	err := json.Unmarshal(data, &keys)
	if v.room = keys["roomNumber"]; keys["version"] == 2.0 {
		v.room = keys["room_number"]
	}
	return err
}

func (a *asserting) UnmarshalJSON(data []byte) error {
	var keys map[string]any
	err := json.Unmarshal(data, &keys)
	a.room = keys[keys["kind"].(string)+"_number"].(float64)
	return err
}

func (u *untyped) UnmarshalJSON(data []byte) error {
	var keys map[string]any
	err := json.Unmarshal(data, &keys)
	u.room, _ = keys["roomNumber"].(float64)
	return err
}

func (e *exacting) UnmarshalJSON(data []byte) error {
	type plain exacting
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode((*plain)(e))
}

// A type that decodes itself gets other languages' keys, and keeps those that it reads itself.
func TestOwnUnmarshalersReadOtherSpellings(t *testing.T) {
	room := 7
	for data, want := range map[string]any{
		`{"name":"a","room_number":7,"other_key":1}`: suite{
			Name: "a", RoomNumber: &room, IsOpen: true,
		},
		`{"name":"a","isOpen":false,"line1":"b"}`: suite{Name: "a", Line1: "b"},
		`{"name":"a","NightStaff":[{"onCall":true},{"on-call":true}],"labels":{"a_b":1}}`: suite{
			Name: "a", IsOpen: true, NightStaff: []nurse{{true}, {true}},
			Labels: map[string]int{"a_b": 1},
		},
		`{"item":[{"BedID":1},{"bed_id":2},{"bedId":3,"bed_id":4}]}`: held([]bed{{1}, {2}, {4}}),

		`{"room_number":7}`:               untyped{7},
		`{"version":2,"room_number":7}`:   versioned{7.0},
		`{"version":1,"room_number":7}`:   versioned{7.0},
		`{"kind":"room","room_number":7}`: asserting{7},
		`{"roomNumber":7}`:                exacting{7},
		`{"Item":{"b_b":1, "aA":2}}`:      held(json.RawMessage(`{"b_b":1, "aA":2}`)),
	} {
		if got, err := decodeAs(want, data); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", data, got, err)
		}
	}
	for data, example := range map[string]any{
		`{"item":{"bedId":"SECRET"}}`: held(bed{}),
		`{"item":{"room_number":7}}`:  held(exacting{}),
	} {
		_, err := decodeAs(example, data)
		if err == nil || !strings.Contains(err.Error(), "the field Item ") {
			t.Errorf("%s: %v", data, err)
		}
	}
}
