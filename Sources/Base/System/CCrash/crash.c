// The handler for fatal signals. It may interrupt any code, including malloc, so it uses only static memory and
// async-signal-safe calls (signal-safety(7)). Crashes/Crash.swift reads the line that it writes.
#define _GNU_SOURCE
#include "CCrash.h"
#include <execinfo.h>
#include <fcntl.h>
#include <link.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { maximum_frames = 48, maximum_modules = 128, maximum_word = 64, handler_stack_size = 64 << 10, handler_seconds = 3 };

_Thread_local baton_activity baton_thread_activity;

static const int fatal_signals[] = {SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV};
static int record_file = -1;
static char version[maximum_word];
static baton_activity (*task_activity)(void);

/// The executable segments, listed at start-up because the dynamic loader's functions take a lock.
static struct {
    const char *name;
    uintptr_t base, start, end;
} modules[maximum_modules];
static int module_count;

/// The crash record. Its size is chosen to fit into a cluster record.
static char line[3072];
static size_t line_length, written_length;

static void put(char byte) {
    if (line_length < sizeof line - 1) line[line_length++] = byte;
}

static void put_text(const char *text) {
    while (*text) put(*text++);
}

static void put_word(const char *text) {
    for (int index = 0; text[index] && index < maximum_word; index++) put(text[index] > ' ' && text[index] < 0x7f ? text[index] : '_');
}

static void put_number(uint64_t number, unsigned radix) {
    if (number >= radix) put_number(number / radix, radix);
    put("0123456789abcdef"[number % radix]);
}

static void put_activity(baton_activity activity) {
    if (!activity.kind) return;
    put_text(" kind="), put_word(activity.kind);
    put_text(" stage="), put_word(activity.stage);
    if (activity.client && *activity.client) put_text(" client="), put_word(activity.client);
    put_text(" id=");
    unsigned __int128 id = (unsigned __int128)activity.high << 64 | activity.low;
    for (int shift = 125; shift >= 0; shift -= 5) put("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[(id >> shift) & 31]);
}

/// Writes a stack frame as an offset in its program or library, which is what addr2line expects.
static void put_frame(uintptr_t address) {
    for (int index = 0; index < module_count; index++) {
        if (address < modules[index].start || address >= modules[index].end) continue;
        put_word(modules[index].name), put('+');
        address -= modules[index].base;
        break;
    }
    put_text("0x"), put_number(address, 16);
}

static void flush(void) {
    // A failure cannot be handled here, and standard error gets the line too.
    if (write(record_file, line + written_length, line_length - written_length) > 0) written_length = line_length;
}

static void record_crash(int number, siginfo_t *info, void *context) {
    static atomic_flag is_recording = ATOMIC_FLAG_INIT;
    if (atomic_flag_test_and_set(&is_recording))
        for (;;) pause();
    // Peers take over only once the process is gone, so a stalled disk must not keep it alive.
    alarm(handler_seconds);

    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    char thread[17] = "";
    prctl(PR_GET_NAME, thread);
    // The newline comes first, because an earlier record may be incomplete.
    put_text("\nversion="), put_word(version);
    put_text(" signal="), put_number(number, 10);
    put_text(" time="), put_number((uint64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000, 10);
    put_text(" thread="), put_word(thread);
    flush();

    // A signal from another process, such as a watchdog, says nothing about the work that it interrupted.
    if (info->si_code > 0 || info->si_pid == getpid()) {
        put_activity(baton_thread_activity.kind ? baton_thread_activity : task_activity());
        flush();
    }

    // The stack comes last, because a corrupt one can make the unwinder fault. Skip two frames: this handler and the
    // signal trampoline.
    void *frames[maximum_frames];
    int count = backtrace(frames, maximum_frames);
    for (int index = 2; index < count; index++) {
        put_text(index == 2 ? " stack=" : ",");
        // Subtract one from return addresses, which may otherwise belong to the next source line.
        put_frame((uintptr_t)frames[index] - (index > 2));
    }
    line[line_length++] = '\n';
    flush();

    struct pollfd output = {.fd = STDERR_FILENO, .events = POLLOUT};
    static char message[sizeof line + 16] = "baton: crashed:";
    size_t prefix = strlen(message);
    line[0] = ' ';
    memcpy(message + prefix, line, line_length);
    if (poll(&output, 1, 100) > 0) (void)!write(STDERR_FILENO, message, prefix + line_length);

    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    signal(number, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
    // Only reached as PID 1 of a container, which ignores its own signals.
    _exit(128 + number);
}

static int list_module(struct dl_phdr_info *module, size_t size, void *context) {
    const char *slash = strrchr(module->dlpi_name, '/');
    // The program comes first.
    const char *name = module_count == 0 ? "baton" : slash ? slash + 1 : module->dlpi_name;
    for (int index = 0; index < module->dlpi_phnum && module_count < maximum_modules; index++) {
        const ElfW(Phdr) *segment = &module->dlpi_phdr[index];
        if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_X)) continue;
        modules[module_count].name = name;
        modules[module_count].base = module->dlpi_addr;
        modules[module_count].start = module->dlpi_addr + segment->p_vaddr;
        modules[module_count].end = modules[module_count].start + segment->p_memsz;
        module_count++;
    }
    return 0;
}

void baton_record_crashes(int file, const char *program_version, baton_activity (*activity_of_task)(void)) {
    record_file = fcntl(file, F_DUPFD_CLOEXEC, 3);
    strncpy(version, program_version, sizeof version - 1);
    task_activity = activity_of_task;
    // The first calls initialize and allocate; later ones do not (backtrace(3), 'Notes').
    void *frame;
    backtrace(&frame, 1);
    task_activity();
    dl_iterate_phdr(list_module, NULL);

    struct sigaction action = {.sa_sigaction = record_crash, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    size_t count = sizeof fatal_signals / sizeof *fatal_signals;
    for (size_t index = 0; index < count; index++) sigaddset(&action.sa_mask, fatal_signals[index]);
    for (size_t index = 0; index < count; index++) sigaction(fatal_signals[index], &action, NULL);
    baton_prepare_thread_for_crash();
}

static pthread_key_t handler_stack;

static void free_handler_stack(void *stack) {
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    free(stack);
}

static void create_key(void) { pthread_key_create(&handler_stack, free_handler_stack); }

void baton_prepare_thread_for_crash(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, create_key);
    if (pthread_getspecific(handler_stack)) return;
    stack_t stack = {.ss_sp = malloc(handler_stack_size), .ss_size = handler_stack_size};
    if (stack.ss_sp && pthread_setspecific(handler_stack, stack.ss_sp) == 0) sigaltstack(&stack, NULL);
}

int baton_reserve_space(int file, int64_t length) { return fallocate(file, FALLOC_FL_KEEP_SIZE, 0, length); }
