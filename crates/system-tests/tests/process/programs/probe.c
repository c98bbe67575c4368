// Prints every value that could differ between runs, one kind per line.
#define _GNU_SOURCE
#include <cpuid.h>
#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <sys/times.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

static volatile long counter, is_alarmed;
static char order[64];

// Prints the bytes that `call` writes to `value`.
#define DUMP(call) do { long value[32] = {}; call; printf("%s:", #call); \
    for (int index = 0; index < 32; index++) if (value[index]) printf(" %lx", value[index]); puts(""); } while (0)

static void *increment(void *name) {
    for (int round = 0; round < 20; round++) {
        long value = counter;
        close(-1);
        counter = value + 1;
        static int length;
        order[length++] = *(char *)name;
    }
    return NULL;
}

static void on_alarm(int signal) { is_alarmed = 1; }

int main(void) {
    pthread_t threads[3];
    for (int index = 0; index < 3; index++) pthread_create(&threads[index], NULL, increment, "abc" + index);
    for (int index = 0; index < 3; index++) pthread_join(threads[index], NULL);
    printf("order: %s\ncounter: %ld\n", order, counter);
    DUMP(getrandom(value, 8, 0));
    DUMP(read(open("/dev/urandom", O_RDONLY), value, 8));
    DUMP(*value = *(long *)getauxval(AT_RANDOM));

    unsigned a, b, c, d;
    __cpuid(1, a, b, c, d);
    DUMP(*value = b);
    if (c & bit_RDRND) DUMP(asm volatile("rdrand %0" : "=r"(*value)));
    DUMP(*value = __rdtsc(); value[1] = __rdtscp(&a); value[2] = a);
    for (int clock = 0; clock < 8; clock++) DUMP(clock_gettime(clock, (void *)value));
    DUMP(gettimeofday((void *)value, NULL));
    signal(SIGALRM, on_alarm), ualarm(3000, 0);
    DUMP(for (; !is_alarmed; ++*value) time(NULL));

    printf("addresses: %p %p %p %p %lx\n", main, &a, malloc(1), malloc(1 << 20), threads[0]);
    printf("IDs: %d %d %d %d\n", getpid(), getppid(), getuid(), getsid(0));
    printf("CPUs: %d %ld %d\n", sched_getcpu(), sysconf(_SC_NPROCESSORS_ONLN), getpriority(PRIO_PROCESS, 0));
    for (char **variable = environ; *variable; variable++) puts(*variable);
    DUMP(getrusage(RUSAGE_SELF, (void *)value));
    DUMP(*value = times((void *)(value + 1)));
    DUMP(sysinfo((void *)value));
    DUMP(getrlimit(RLIMIT_NOFILE, (void *)value));
    DUMP(*value = umask(0));

    write(creat("file", 0600), "x", 1), mkdir("directory", 0700);
    char *paths[] = {"file", "directory", ".", getenv("TMPDIR"), "/etc/hosts"};
    for (int index = 0; index < 5; index++) DUMP(stat(paths[index], (void *)value));
    DUMP(fstat(1, (void *)value));
    DIR *listing = opendir(".");
    for (struct dirent *entry; (entry = readdir(listing));) printf("entry: %s %lu\n", entry->d_name, entry->d_ino);
    char *files[] = {"/proc/self/stat", "/proc/self/status", "/proc/uptime", "/proc/sys/kernel/random/uuid",
                     "/sys/devices/system/cpu/online"};
    for (int index = 0; index < 5; index++) DUMP(read(open(files[index], O_RDONLY), value, sizeof value));
}
