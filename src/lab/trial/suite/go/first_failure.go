// Hook of a test runner, which notes the first failure of a run and holds the test there. It may
// import only packages that every runner does.
package hook

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"
)

var (
	kvraftLock         sync.Mutex
	kvraftMessage      any = ""
	kvraftCollected    string
	kvraftPath         = os.Getenv("KVRAFT_FIRST_FAILURE")
	kvraftDirectory, _ = os.Getwd()
)

//go:noinline
func kvraftLog(message any) {
	kvraftLock.Lock()
	defer kvraftLock.Unlock()
	kvraftMessage = message
}

//go:noinline
func kvraftFail() {
	micros := time.Now().UnixNano() / 1000
	if file, err := os.OpenFile(kvraftPath, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		kind, place := kvraftInspectStack()
		kvraftLock.Lock()
		fmt.Fprintf(file, "%d %s %s\n%v\x00%s", micros, kind, place, kvraftMessage, kvraftCollected)
		kvraftLock.Unlock()
		file.Close()
	}
	kvraftWait()
}

func kvraftWait() {
	for kvraftExists(kvraftPath) && kvraftExists(kvraftPath+".hold") {
		time.Sleep(5 * time.Millisecond)
	}
}

func kvraftExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// KvraftUnwind runs before a test's clean-up, which a panic would start before any failure.
func KvraftUnwind() {
	if kind, _ := kvraftInspectStack(); kind != "failure" {
		kvraftLog("")
		kvraftFail()
	}
}

// KvraftReturn notes an error that a test's own goroutine leaves to its errgroup. The test has got
// that error, although it may fail at something else before it waits for the group.
func KvraftReturn(err any) {
	if _, caller, _, _ := runtime.Caller(2); err != nil && strings.HasSuffix(caller, "/errgroup.go") {
		kvraftLock.Lock()
		defer kvraftLock.Unlock()
		kvraftCollected += fmt.Sprintln(err)
	}
}

// The kind is "panic" if the test's own code has panicked, and "crash" if other code has.
func kvraftInspectStack() (kind, place string) {
	kind = "failure"
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		frame, hasMore = frames.Next()
		switch {
		case frame.Function == "runtime.gopanic":
			kind, place = "panic", ""
		case place != "" || strings.HasPrefix(frame.Function, "runtime."):
		case strings.HasSuffix(frame.File, "_test.go"):
			name := frame.File[strings.LastIndex(frame.File, "/")+1:]
			place = fmt.Sprintf("%s/%s:%d", kvraftDirectory, name, frame.Line)
		case kind == "panic":
			kind = "crash"
		}
	}
	return kind, place
}
