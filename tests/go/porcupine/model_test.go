package porcupine_test

import (
	"math"

	"github.com/anishathalye/porcupine"
)

// line is a request or a response in the format of `kvctl check`.
type line struct {
	Process any    `json:"process"`
	Type    string `json:"type"`
	F       string `json:"f"`
	Key     string `json:"key"`
	Value   any    `json:"value"`
	Error   string `json:"error,omitempty"`
}

// register is a key whose value is a string, or nil while it is absent.
var register = porcupine.Model{
	Init: func() any { return nil },
	Step: func(state, input, output any) (bool, any) {
		request, response := input.(line), output.(line)
		switch request.F {
		case "read":
			return response.Value == state, state
		case "write":
			return true, request.Value
		case "delete":
			return true, nil
		}
		pair := request.Value.([]any)
		if pair[0] == state {
			return response.Type != "fail", pair[1]
		}
		return response.Type != "ok", state
	},
}

// operationsByKey pairs requests with responses. The number of a line serves as its time.
func operationsByKey(history []line) map[string][]porcupine.Operation {
	byKey := map[string][]porcupine.Operation{}
	add := func(call int, response line, end int64) {
		request := history[call]
		isUninformative := (request.F == "read" && response.Type != "ok") ||
			(response.Type == "fail" && response.Error != "mismatch")
		if !isUninformative {
			byKey[request.Key] = append(byKey[request.Key], porcupine.Operation{
				Input: request, Call: int64(call), Output: response, Return: end,
			})
		}
	}
	open := map[any]int{}
	for number, entry := range history {
		switch entry.Type {
		case "invoke":
			open[entry.Process] = number
		case "ok", "fail":
			add(open[entry.Process], entry, int64(number))
			delete(open, entry.Process)
		}
	}
	// An operation with an unknown outcome may take effect at any later time, even after all others.
	for _, call := range open {
		add(call, line{Type: "info"}, math.MaxInt64)
	}
	return byKey
}
