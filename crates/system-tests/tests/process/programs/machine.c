// Looks for as many files as its argument says, and then prints what it can observe of the machine.
#include <cpuid.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

int main(int argc, char **argv) {
    struct timespec now;
    struct stat status;
    unsigned brand[13] = {0}, number;
    for (int remaining = atoi(argv[1]); remaining > 0; remaining--) {
        int file = open("/etc/passwd", O_RDONLY);
        if (read(file, &number, sizeof number) < 0 || fstat(file, &status) || close(file)) return 1;
        if (open("/usr/lib/missing.so", O_RDONLY) >= 0 || stat("/tmp", &status)) return 1;
        __cpuid(1, brand[0], brand[1], brand[2], brand[3]);
        clock_gettime(CLOCK_MONOTONIC, &now);
    }
    for (unsigned *part = brand; part < brand + 12; part += 4) {
        __cpuid(0x80000002 + (part - brand) / 4, part[0], part[1], part[2], part[3]);
    }
    struct utsname name;
    struct rlimit files;
    if (uname(&name) || getrlimit(RLIMIT_NOFILE, &files) || getrandom(&number, sizeof number, 0) < 0) return 1;
    clock_gettime(CLOCK_REALTIME, &now);
    printf("%s, %.29s, Linux %s, %lu files\n", argv[0], (char *)brand, name.release, files.rlim_max);
    printf("%u at %ld ns\n", number, now.tv_nsec);
}
