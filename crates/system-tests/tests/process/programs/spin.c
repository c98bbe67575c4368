// Runs the loop that the argument names, and prints the milliseconds that it took and what another thread saw meanwhile.
#define _GNU_SOURCE
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define WAIT_MS 20

static volatile int is_done;
// What the loops change, so that the output depends on the state in which they were preempted.
static volatile long state[2], seen[2];
static pthread_spinlock_t lock;

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void *finish_later(void *unused) {
    usleep(WAIT_MS * 1000);
    pthread_spin_lock(&lock);
    seen[0] = state[0];
    seen[1] = state[1];
    is_done = 1;
    pthread_spin_unlock(&lock);
    return NULL;
}

static void finish(int signal) { is_done = 1; }

static void start_finisher(void) {
    pthread_t thread;
    pthread_create(&thread, NULL, finish_later, NULL);
}

// These loops wait.

static void flag(void) {
    start_finisher();
    while (!is_done) state[0] = (state[0] + 1) % 37;
}

// The registers are the same in each iteration, and only memory tells the 64 states apart.
static void rotating_memory(void) {
    start_finisher();
    state[0] = 1;
    while (!is_done) __asm__ volatile("rolq %0" : "+m"(state[0]));
}

static void under_lock(void) {
    start_finisher();
    while (!is_done) {
        pthread_spin_lock(&lock);
        for (state[0] = 0; state[0] < 3; state[0]++) {}
        pthread_spin_unlock(&lock);
    }
}

static void statistics(void) {
    start_finisher();
    while (!is_done) {
        __atomic_fetch_add(&state[0], 3, __ATOMIC_RELAXED);
        __atomic_fetch_add(&state[1], 1, __ATOMIC_RELAXED);
    }
    if (state[0] != 3 * state[1]) puts("the counters disagree");
}

static void timer_signal(void) {
    signal(SIGALRM, finish);
    ualarm(WAIT_MS * 1000, 0);
    while (!is_done) {}
}

static void deadline(void) {
    long end_ms = now_ms() + WAIT_MS;
    while (now_ms() < end_ms) seen[0]++;
}

// These loops end by themselves, although their general registers repeat.

static void count_in_memory(void) {
    state[0] = 0;
    __asm__ volatile("1: incq %0; cmpq $100000000, %0; jne 1b" : "+m"(state[0]));
}

static void count_with_flags(void) {
    state[0] = 0;
    state[1] = 100000000;
    __asm__ volatile("1: incq %0; decq %1; jnz 1b" : "+m"(state[0]), "+m"(state[1]));
}

static void count_in_vector_register(void) {
    double count = 0;
    __asm__ volatile("1: addsd %1, %0; comisd %2, %0; jb 1b" : "+x"(count) : "x"(1.0), "x"(2e8));
}

static void save_flags(void) {
    for (state[0] = 0; state[0] < 20000000; state[0]++) __asm__ volatile("pushfq; popfq");
}

int main(int count, char **args) {
    pthread_spin_init(&lock, 0);

    // Single-stepping must preserve a handler of a blocked SIGTRAP.
    sigset_t mask;
    sigemptyset(&mask);
    sigaddset(&mask, SIGTRAP);
    sigprocmask(SIG_BLOCK, &mask, NULL);
    signal(SIGTRAP, finish);

    long start_ms = now_ms();
#define LOOP(name) if (!strcmp(args[1], #name)) name(); else
    LOOP(flag) LOOP(rotating_memory) LOOP(under_lock) LOOP(statistics) LOOP(timer_signal) LOOP(deadline)
    LOOP(count_in_memory) LOOP(count_with_flags) LOOP(count_in_vector_register) LOOP(save_flags) return 1;
    long end_ms = now_ms();

    sigprocmask(SIG_BLOCK, NULL, &mask);
    if (!sigismember(&mask, SIGTRAP) || signal(SIGTRAP, SIG_DFL) != finish) puts("SIGTRAP has changed");
    printf("%ld ms, saw %ld %ld\n", end_ms - start_ms, seen[0], seen[1]);
}
