/* Adds the bytes that a process reads below $COUNTED_FOLDER to the number in the file $READ_COUNTER. See read_counter.rs. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define MAX_FILES 65536

static uint64_t *counter;
static const char *folder;
static char is_counted[MAX_FILES];

__attribute__((constructor)) static void map_counter(void) {
    const char *path = getenv("READ_COUNTER");
    int file = path ? open(path, O_RDWR) : -1;
    if (file < 0) return;

    void *mapped = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped != MAP_FAILED) {
        counter = mapped;
        folder = getenv("COUNTED_FOLDER");
    }
    close(file);
}

int open64(const char *path, int flags, ...) {
    static int (*real)(const char *, int, ...);
    if (!real) real = dlsym(RTLD_NEXT, "open64");

    va_list rest;
    va_start(rest, flags);
    int file = real(path, flags, va_arg(rest, int));
    va_end(rest);

    if (folder && file >= 0 && file < MAX_FILES) is_counted[file] = !strncmp(path, folder, strlen(folder));
    return file;
}

int close(int file) {
    static int (*real)(int);
    if (!real) real = dlsym(RTLD_NEXT, "close");

    if (file >= 0 && file < MAX_FILES) is_counted[file] = 0;
    return real(file);
}

ssize_t read(int file, void *bytes, size_t length) {
    static ssize_t (*real)(int, void *, size_t);
    if (!real) real = dlsym(RTLD_NEXT, "read");

    ssize_t count = real(file, bytes, length);
    if (count > 0 && file < MAX_FILES && is_counted[file]) __sync_fetch_and_add(counter, count);
    return count;
}
