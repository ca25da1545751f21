// Library for LD_PRELOAD that makes one step of a program's work on files fail.
//
// It counts the calls that change files while the file FAIL_TRIGGER exists. At the call number
// FAIL_AT, the process is killed or, with FAIL_FULL, the disk becomes full and stays so.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(int needs_space) {
    static int calls;
    static const char notice[] = "injected failure\n";
    int is_full = getenv("FAIL_FULL") != NULL;
    if (access(getenv("FAIL_TRIGGER"), F_OK) != 0 || (is_full && !needs_space)) return 0;
    if (__sync_fetch_and_add(&calls, 1) < atoi(getenv("FAIL_AT"))) return 0;
    syscall(SYS_write, STDERR_FILENO, notice, sizeof notice - 1);
    if (!is_full) kill(getpid(), SIGKILL);
    errno = ENOSPC;
    return 1;
}

// Files that are opened for appending hold only messages.
static int is_data(int fd) {
    struct stat file;
    return fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && !(fcntl(fd, F_GETFL) & O_APPEND);
}

#define UNLESS(failure, name, ...) \
    ((failure) ? -1 : ((__typeof__(&name))dlsym(RTLD_NEXT, #name))(__VA_ARGS__))

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = va_arg(rest, mode_t);
    va_end(rest);
    return UNLESS((flags & O_CREAT) && access(path, F_OK) && fails(1), open64, path, flags, mode);
}

int mkdir(const char *path, mode_t mode) {
    return UNLESS(access(path, F_OK) && fails(1), mkdir, path, mode);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    return UNLESS(is_data(fd) && fails(1), write, fd, bytes, count);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
    return UNLESS(fails(1), pwrite64, fd, bytes, count, offset);
}

ssize_t copy_file_range(int from, off64_t *in, int to, off64_t *out, size_t count, unsigned flags) {
    return UNLESS(fails(1), copy_file_range, from, in, to, out, count, flags);
}

int linkat(int from_directory, const char *from, int to_directory, const char *to, int flags) {
    return UNLESS(fails(1), linkat, from_directory, from, to_directory, to, flags);
}

int rename(const char *from, const char *to) { return UNLESS(fails(0), rename, from, to); }
int unlink(const char *path) { return UNLESS(fails(0), unlink, path); }
int fsync(int fd) { return UNLESS(fails(0), fsync, fd); }
