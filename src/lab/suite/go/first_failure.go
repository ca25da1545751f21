// Hook of a test runner, which notes the first failure of a run. It may import only packages that
// every runner does.
package hook

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
)

var (
	kvraftLock    sync.Mutex
	kvraftMessage any = ""
)

func kvraftLog(message any) {
	kvraftLock.Lock()
	defer kvraftLock.Unlock()
	kvraftMessage = message
}

func kvraftFail() {
	micros := time.Now().UnixNano() / 1000
	path := os.Getenv("KVRAFT_FIRST_FAILURE")
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return
	}
	defer file.Close()
	kvraftLock.Lock()
	defer kvraftLock.Unlock()
	fmt.Fprintf(file, "%d %t %v", micros, kvraftIsPanicking(), kvraftMessage)
}

func kvraftIsPanicking() bool {
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, hasMore := frames.Next()
		if frame.Function == "runtime.gopanic" {
			return true
		}
		if !hasMore {
			return false
		}
	}
}
