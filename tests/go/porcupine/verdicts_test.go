// Package porcupine_test compares the verdicts of `kvctl check` with those of Porcupine.
package porcupine_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// kvctl returns the output of a command that ends with a verdict.
func kvctl(t *testing.T, input []byte, arguments ...string) []byte {
	command := exec.Command("kvctl", arguments...)
	command.Env = append(os.Environ(), "KVRAFT_HOME="+t.TempDir())
	command.Stdin = bytes.NewReader(input)
	output, err := command.Output()
	if exit, hasRun := errors.AsType[*exec.ExitError](err); hasRun {
		if code := exit.ExitCode(); code != 4 && code != 5 {
			t.Fatalf("kvctl %v ended with code %d: %s", arguments, code, exit.Stderr)
		}
		return output
	}
	check(t, err)
	return output
}

// violatedKeys returns the keys that kvctl finds not linearizable.
func violatedKeys(t *testing.T, history []line) map[string]bool {
	var text bytes.Buffer
	for _, entry := range history {
		check(t, json.NewEncoder(&text).Encode(entry))
	}
	var verdict struct {
		Violated   int `json:"keys_violated"`
		Unknown    int `json:"keys_unknown"`
		Violations []struct{ Key string }
	}
	output := kvctl(t, text.Bytes(), "check", "-", "--timeout", "10m", "-o", "json")
	check(t, json.Unmarshal(output, &verdict))
	keys := map[string]bool{}
	for _, violation := range verdict.Violations {
		keys[violation.Key] = true
	}
	if verdict.Unknown != 0 || verdict.Violated != len(keys) {
		t.Fatalf("kvctl has no verdict for some keys: %+v", verdict)
	}
	return keys
}

// compare returns the numbers of keys that both checkers accept, and that both reject.
func compare(t *testing.T, history []line) (accepted, rejected int) {
	violated := violatedKeys(t, history)
	for key, operations := range operationsByKey(history) {
		switch result := porcupine.CheckOperationsTimeout(register, operations, 10*time.Second); {
		case result == porcupine.Unknown:
			t.Logf("key %s: Porcupine has not decided", key)
		case violated[key] != (result == porcupine.Illegal):
			t.Errorf("key %s: Porcupine says %s, and kvctl the opposite", key, result)
		case violated[key]:
			rejected++
		default:
			accepted++
		}
	}
	t.Logf("both accept %d keys, and both reject %d", accepted, rejected)
	return accepted, rejected
}

func TestRandomHistories(t *testing.T) {
	accepted, rejected := compare(t, randomHistory(1, 4000))
	if accepted < 2200 || rejected < 500 {
		t.Error("too few falsified histories are still valid, or too few are not")
	}
}

// record returns what the clients of registers saw on a real cluster under faults.
func record(t *testing.T, reads string) []line {
	path := filepath.Join(t.TempDir(), "history.jsonl")
	kvctl(t, nil, "verify", "--up", "-n", "3", "--duration", "15s", "--workloads", "register,cas",
		"--faults", "partition,isolate,kill", "--reads", reads, "--history", path)
	file, err := os.Open(path)
	check(t, err)
	defer file.Close()
	var history []line
	for decoder := json.NewDecoder(file); decoder.More(); {
		var entry line
		check(t, decoder.Decode(&entry))
		if slices.Contains([]string{"read", "write", "delete", "cas"}, entry.F) {
			history = append(history, entry)
		}
	}
	return history
}

func TestSoundCluster(t *testing.T) {
	if accepted, rejected := compare(t, record(t, "linearizable")); accepted == 0 || rejected != 0 {
		t.Error("the history must be valid")
	}
}

func TestStaleReads(t *testing.T) {
	if _, rejected := compare(t, record(t, "stale")); rejected == 0 {
		t.Error("the history must have a stale read")
	}
}
