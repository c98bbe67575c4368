// Finds its executable as runtimes do, and prints what the length of that path could affect.
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

int main(int argc, char **argv) {
    char path[4096] = {0}, short_path[128] = {0};
    long length = readlink("/proc/self/exe", path, sizeof path - 1);
    long short_length = readlinkat(AT_FDCWD, "/proc/self/exe", short_path, sizeof short_path - 1);
    if (open(strdup(path), O_RDONLY) < 0 || open(short_path, O_RDONLY) < 0) return 1;

    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("%s %ld %ld %p %p %ld\n", argv[0], length, short_length, malloc(1), (void *)&argc, now.tv_nsec);
}
