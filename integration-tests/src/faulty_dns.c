/* Answers the lookups of a process as the file $FAULTY_DNS says. See faulty_dns.rs. */

#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!host || isdigit(host[0])) return real(host, port, hints, found);

    FILE *file = fopen(getenv("FAULTY_DNS"), "re");
    if (!file) return EAI_SYSTEM;
    unsigned seconds = 0;
    char address[16];
    int fields = fscanf(file, "%u %15s", &seconds, address);
    fclose(file);

    sleep(seconds);
    return fields == 2 ? real(address, port, hints, found) : EAI_AGAIN;
}
