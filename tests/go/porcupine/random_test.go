package porcupine_test

import (
	"fmt"
	"math/rand/v2"
)

// pending is a request that its client is waiting for.
type pending struct {
	request line
	// Set once the request has taken effect.
	response *line
}

// simulation is a correct register with concurrent clients.
type simulation struct {
	random *rand.Rand
	key    string
	// Number of different values. With few, a read does not show which write it has seen.
	values int
	state  any
}

func (s *simulation) value() any {
	return fmt.Sprint(s.random.IntN(s.values))
}

func (s *simulation) request(process int) line {
	request := line{Process: process, Type: "invoke", F: "read", Key: s.key}
	switch s.random.IntN(10) {
	case 0, 1, 2:
		request.F, request.Value = "write", s.value()
	case 3:
		request.F, request.Value = "cas", []any{s.value(), s.value()}
	case 4:
		request.F, request.Value = "cas", []any{s.state, s.value()}
	case 5:
		request.F = "delete"
	}
	return request
}

func (s *simulation) apply(request line) *line {
	response := line{Process: request.Process, Type: "ok", F: request.F, Key: s.key}
	switch request.F {
	case "read":
		response.Value = s.state
	case "write", "delete":
		s.state = request.Value
	case "cas":
		if pair := request.Value.([]any); pair[0] == s.state {
			s.state = pair[1]
		} else {
			response.Type, response.Error = "fail", "mismatch"
		}
	}
	return &response
}

// run returns a linearizable history. Each request takes the next number of `processes`.
func (s *simulation) run(processes *int) []line {
	var history []line
	clients := make([]*pending, 2+s.random.IntN(4))
	for range 150 {
		client := s.random.IntN(len(clients))
		switch call := clients[client]; {
		case call == nil:
			*processes++
			clients[client] = &pending{request: s.request(*processes)}
			history = append(history, clients[client].request)
		case s.random.IntN(25) == 0:
			lost := line{Process: call.request.Process, Type: "info", F: call.request.F, Key: s.key}
			history = append(history, lost)
			clients[client] = nil
		case call.response == nil:
			call.response = s.apply(call.request)
		default:
			history = append(history, *call.response)
			clients[client] = nil
		}
	}
	return history
}

// falsify changes one response. Another order of the operations may still explain it.
func (s *simulation) falsify(history []line) {
	for _, number := range s.random.Perm(len(history)) {
		switch response := &history[number]; {
		case response.Type == "ok" && response.F == "read":
			response.Value = s.value()
		case response.Type == "ok" && response.F == "cas":
			response.Type, response.Error = "fail", "mismatch"
		case response.Type == "ok":
			response.Type = "fail"
		case response.Type == "fail":
			response.Type, response.Error = "ok", ""
		default:
			continue
		}
		return
	}
}

// randomHistory returns the histories of many keys, of which every second has a falsified response.
func randomHistory(seed uint64, keys int) []line {
	random := rand.New(rand.NewPCG(seed, 0))
	var history []line
	processes := 0
	for key := range keys {
		store := simulation{random: random, key: fmt.Sprint(key), values: 2 << random.IntN(8)}
		ofKey := store.run(&processes)
		if key%2 == 1 {
			store.falsify(ofKey)
		}
		history = append(history, ofKey...)
	}
	return history
}
