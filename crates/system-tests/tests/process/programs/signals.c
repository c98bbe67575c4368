// Prints how signals, threads, timers and processes behave. The output must not depend on timing.
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>
#include <x86intrin.h>

#define SHOW(call) show(#call, (call))
// Runs a function in a child process, and prints its wait status without the flag for a core dump.
#define CASE(function) (fork() ? show(#function, reap()) : (function(), exit(0)))

static volatile int handled, *volatile null;
static int ends[2];
static char buffer[64];
static sigjmp_buf recovery;

static void show(const char *call, long result) {
    printf("%s = %ld %s\n", call, result, result == -1 ? strerror(errno) : "");
}

static int reap(void) {
    int status;
    return wait(&status) < 0 ? -1 : status & ~WCOREFLAG;
}

static sigset_t only(int signal) {
    sigset_t set;
    sigemptyset(&set), sigaddset(&set, signal);
    return set;
}

static void mask(int how, int signal) {
    sigset_t set = only(signal);
    pthread_sigmask(how, &set, NULL);
}

static int is_blocked(int signal) {
    sigset_t set;
    pthread_sigmask(SIG_BLOCK, NULL, &set);
    return sigismember(&set, signal);
}

static void handle(int signal, void (*handler)(int), int flags) {
    sigaction(signal, &(struct sigaction){.sa_handler = handler, .sa_flags = flags}, NULL);
}

static pthread_t start(void *(*function)(void *)) {
    pthread_t thread;
    pthread_create(&thread, NULL, function, NULL);
    return thread;
}

static void count(int signal) { handled++; }
static void write_on_third_call(int signal) { if (++handled == 3) write(ends[1], "x", 1); }
static void recover(int signal) { siglongjmp(recovery, 1); }
static void *fault(void *unused) { return *null = 0, NULL; }
static void *exit_later(void *unused) { usleep(1000), exit(3); }
static void *idle(void *unused) { for (;;) pause(); }

static void interruptions(void) {
    struct timespec left, minute = {60};
    handle(SIGALRM, count, 0);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 5000}}, NULL);
    SHOW(read(ends[0], buffer, 1));
    handle(SIGALRM, count, SA_RESTART);
    SHOW(poll(NULL, 0, -1));
    SHOW(epoll_wait(epoll_create(1), (void *)buffer, 1, -1));
    SHOW(nanosleep(&minute, &left)), SHOW(left.tv_sec > 0 && left.tv_sec <= 60);
    mask(SIG_BLOCK, SIGALRM), handled = 0, handle(SIGALRM, write_on_third_call, SA_RESTART), mask(SIG_UNBLOCK, SIGALRM);
    SHOW(read(ends[0], buffer, 1));
    alarm(1000), SHOW(alarm(0) > 900);
}

static void masks(void) {
    sigset_t set = only(SIGUSR1), other = only(SIGUSR2);
    handle(SIGUSR1, count, SA_RESTART), mask(SIG_BLOCK, SIGUSR1), raise(SIGUSR1);
    SHOW(pselect(0, NULL, NULL, NULL, &(struct timespec){0, 1000000}, &set)), SHOW(handled);
    SHOW(pselect(0, NULL, NULL, NULL, NULL, &other)), SHOW(handled), SHOW(is_blocked(SIGUSR1));
    SHOW(sigtimedwait(&set, NULL, &(struct timespec){0, 1000000}));
    if (!fork()) kill(getppid(), SIGUSR1), exit(0);
    SHOW(sigsuspend(&other)), SHOW(handled), SHOW(reap());
    if (!fork()) kill(getppid(), SIGUSR1), exit(0);
    SHOW(sigwaitinfo(&set, NULL)), SHOW(handled), SHOW(reap()), SHOW(reap());
}

static void broken_pipe(void) {
    sigset_t set = only(SIGPIPE);
    start(idle), socketpair(AF_UNIX, SOCK_STREAM, 0, ends), close(ends[0]);
    SHOW(send(ends[1], "x", 1, MSG_NOSIGNAL));
    // The signal is for the thread that writes, so the other thread must not take it.
    mask(SIG_BLOCK, SIGPIPE), SHOW(write(ends[1], "x", 1)), kill(getpid(), 0), usleep(5000);
    SHOW(sigwaitinfo(&set, NULL));
    mask(SIG_UNBLOCK, SIGPIPE), SHOW(write(ends[1], "x", 1));
}

static void kill_itself(void) { start(idle), raise(SIGKILL); }
static void fault_in_thread(void) { start(idle), start(fault), pause(); }
static void exit_in_thread(void) { start(exit_later), pthread_exit(NULL); }

static void own_fault_handler(void) {
    handle(SIGSEGV, recover, 0);
    mask(SIG_BLOCK, SIGSEGV), __rdtsc(), SHOW(is_blocked(SIGSEGV)), mask(SIG_UNBLOCK, SIGSEGV);
    if (!sigsetjmp(recovery, 1)) __rdtsc(), fault(NULL);
    SHOW(is_blocked(SIGSEGV));
}

static void stop_faulting(int signal) { _exit(4); }
static void endless_fault(void) {
    handle(SIGSEGV, count, 0), handle(SIGALRM, stop_faulting, 0), ualarm(5000, 0), fault(NULL);
}

static void children(void) {
    pid_t child;
    siginfo_t info;
    char *exit_5[] = {"sh", "-c", "exit 5", NULL};
    SHOW(posix_spawn(&child, "/bin/sh", NULL, NULL, exit_5, NULL)), SHOW(reap());
    SHOW(posix_spawn(&child, "/missing", NULL, NULL, exit_5, NULL));
    if (!vfork()) handled = 7, _exit(6);
    SHOW(handled), SHOW(waitid(P_ALL, 0, &info, WEXITED)), SHOW(info.si_status);
    if (!(child = fork())) start(idle), pause();
    SHOW(waitpid(child, NULL, WNOHANG)), usleep(5000), kill(child, SIGKILL), SHOW(reap());
    // The signal arrives at any point of the child's start.
    int terminated = 0;
    for (int round = 0; round < 60; round++) {
        if (!(child = fork())) write(ends[1], "x", 1), execl("/bin/sleep", "sleep", "20", NULL);
        read(ends[0], buffer, 1), kill(child, SIGTERM), terminated += reap() == SIGTERM;
    }
    SHOW(terminated);
}

static struct { pthread_mutex_t mutex; pthread_cond_t changed; int turn; } *shared;

static void *take_turns(void *unused) {
    pthread_mutex_lock(&shared->mutex);
    for (int turn = ++shared->turn; turn < 100; turn = ++shared->turn) {
        pthread_cond_broadcast(&shared->changed);
        while (shared->turn == turn) pthread_cond_wait(&shared->changed, &shared->mutex);
    }
    pthread_cond_broadcast(&shared->changed), pthread_mutex_unlock(&shared->mutex);
    return NULL;
}

static void condition_variables(void) {
    pthread_mutexattr_t mutex = {};
    pthread_condattr_t condition = {};
    struct timespec now;
    shared = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_t thread = start(take_turns);
    take_turns(NULL), pthread_join(thread, NULL), SHOW(shared->turn);
    pthread_mutexattr_setpshared(&mutex, PTHREAD_PROCESS_SHARED), pthread_mutex_init(&shared->mutex, &mutex);
    pthread_condattr_setpshared(&condition, PTHREAD_PROCESS_SHARED), pthread_cond_init(&shared->changed, &condition);
    shared->turn = 0;
    if (!fork()) take_turns(NULL), exit(0);
    take_turns(NULL), reap(), SHOW(shared->turn);
    clock_gettime(CLOCK_REALTIME, &now), pthread_mutex_lock(&shared->mutex);
    SHOW(pthread_cond_timedwait(&shared->changed, &shared->mutex, &now));
}

static void timer_descriptor(void) {
    long expiries, timer = timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK);
    struct itimerspec setting = {{1000}, {time(NULL) - 2500}};
    SHOW(read(timer, &expiries, 8));
    timerfd_settime(timer, TFD_TIMER_ABSTIME, &setting, NULL);
    SHOW(poll(&(struct pollfd){timer, POLLIN}, 1, -1)), SHOW(read(timer, &expiries, 8)), SHOW(expiries);
    timerfd_gettime(timer, &setting), SHOW((setting.it_value.tv_sec + 50) / 100);
}

static void bad_arguments(void) {
    long bad = 8, huge = -1, udp = socket(AF_INET, SOCK_DGRAM, 0);
    write(ends[1], "abc", 3);
    SHOW(syscall(SYS_read, ends[0], bad, 1)), SHOW(syscall(SYS_write, ends[1], bad, huge));
    SHOW(syscall(SYS_readv, ends[0], buffer, 1L << 30)), SHOW(syscall(SYS_writev, ends[1], huge, 1));
    SHOW(syscall(SYS_sendmsg, udp, huge, 0)), SHOW(syscall(SYS_bind, udp, bad, 16));
    SHOW(syscall(SYS_setsockopt, udp, SOL_SOCKET, SO_RCVBUF, bad, 1L << 30));
    SHOW(syscall(SYS_getsockname, udp, bad, bad));
    SHOW(syscall(SYS_poll, buffer, huge, 0)), SHOW(syscall(SYS_select, 64, bad, 0, 0, 0));
    SHOW(syscall(SYS_epoll_wait, epoll_create(1), buffer, huge, 0)), SHOW(syscall(SYS_futex, bad, 0, 0, 0));
    SHOW(syscall(SYS_nanosleep, bad, 0)), SHOW(nanosleep(&(struct timespec){-1}, NULL));
    SHOW(syscall(SYS_getrandom, bad, huge, 0)), SHOW(syscall(SYS_clock_gettime, 0, bad));
    SHOW(syscall(SYS_open, huge, 0)), SHOW(syscall(SYS_stat, "/", bad)), SHOW(syscall(SYS_pipe, bad));
    SHOW(syscall(SYS_rt_sigaction, SIGSEGV, bad, 0, 8)), SHOW(syscall(SYS_close, huge)), SHOW(syscall(9999));
    struct itimerval longest = {{__LONG_MAX__}, {__LONG_MAX__}};
    SHOW(setitimer(ITIMER_REAL, &longest, NULL)), usleep(1000);
}

int main(void) {
    setbuf(stdout, NULL), pipe(ends);
    CASE(interruptions), CASE(masks), CASE(broken_pipe), CASE(kill_itself), CASE(fault_in_thread), CASE(exit_in_thread);
    CASE(own_fault_handler), CASE(endless_fault), CASE(children), CASE(condition_variables), CASE(timer_descriptor);
    CASE(bad_arguments);
}
