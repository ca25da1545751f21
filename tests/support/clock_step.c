// Library for LD_PRELOAD that sets the calendar clock back by an hour once the file that
// CLOCK_STEP_TRIGGER names exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    int error = errno;
    if (clock == CLOCK_REALTIME && access(getenv("CLOCK_STEP_TRIGGER"), F_OK) == 0) {
        time->tv_sec -= 3600;
    }
    errno = error;
    return result;
}
