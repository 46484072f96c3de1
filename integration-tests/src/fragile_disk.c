/* Records in $SYNCED_FOLDER what each sync below $FRAGILE_DISK makes durable, and kills the process before sync number
   $FATAL_SYNC. See fragile_disk.rs, which has the format. */

#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define WANTED (STATX_TYPE | STATX_INO | STATX_BTIME)
#define ID_FORMAT "%llu-%lld-%u"
#define ID(status) (status).stx_ino, (status).stx_btime.tv_sec, (status).stx_btime.tv_nsec

/* Without it, an earlier listing of a folder could replace a later one. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static long syncs;

static void copy(const char *from, FILE *out) {
    char chunk[1 << 16];
    ssize_t length;
    int file = open(from, O_RDONLY | O_CLOEXEC);
    while ((length = read(file, chunk, sizeof chunk)) > 0) fwrite(chunk, 1, length, out);
    close(file);
}

/* Returns 0 if another thread has renamed or deleted an entry meanwhile. */
static int list(const char *from, FILE *out) {
    DIR *folder = opendir(from);
    struct dirent *entry;
    int is_whole = 1;

    while (folder && is_whole && (entry = readdir(folder))) {
        struct statx status;
        if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..")) continue;

        is_whole = !statx(dirfd(folder), entry->d_name, AT_SYMLINK_NOFOLLOW, WANTED, &status);
        if (!is_whole) break;
        fprintf(out, "%s " ID_FORMAT " %s\n", S_ISDIR(status.stx_mode) ? "folder" : "file", ID(status), entry->d_name);
    }

    if (folder) closedir(folder);
    return is_whole;
}

static void record(int file, const char *link) {
    char unfinished[PATH_MAX], finished[PATH_MAX];
    struct statx status;
    if (statx(file, "", AT_EMPTY_PATH, WANTED, &status)) abort();
    snprintf(unfinished, sizeof unfinished, "%s/unfinished", getenv("SYNCED_FOLDER"));
    snprintf(finished, sizeof finished, "%s/" ID_FORMAT, getenv("SYNCED_FOLDER"), ID(status));

    int is_whole = 0;
    while (!is_whole) {
        FILE *out = fopen(unfinished, "we");
        if (!out) abort();

        if (S_ISDIR(status.stx_mode)) {
            is_whole = list(link, out);
        } else {
            copy(link, out);
            is_whole = 1;
        }
        fclose(out);
    }
    rename(unfinished, finished);
}

int fsync(int file) {
    char link[64], path[PATH_MAX] = "";
    const char *disk = getenv("FRAGILE_DISK");
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0) return -1;
    if (strncmp(path, disk, strlen(disk))) return 0;

    pthread_mutex_lock(&lock);
    if (++syncs == atol(getenv("FATAL_SYNC"))) raise(SIGKILL);
    record(file, link);
    pthread_mutex_unlock(&lock);
    return 0;
}

int fdatasync(int file) {
    return fsync(file);
}
