/* Each sandbox_enter_ function lists the paths and kinds of sockets for one program. Entering drops
 * root's capabilities, and then applies two mechanisms for good:
 *
 * - Landlock allows only the listed paths. Newer kernels also restrict TCP and signals.
 * - seccomp denies a list of dangerous system calls, and all other kinds of sockets.
 *
 * Both use Linux's own calls and constants, because the headers of Debian 12 know less than its
 * kernel may. */
#include "common/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/limits.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/archive_url.h"
#include "common/assert.h"
#include "common/layout.h"

#if defined __x86_64__
#define ARCH AUDIT_ARCH_X86_64
#elif defined __aarch64__
#define ARCH AUDIT_ARCH_AARCH64
#endif
#if defined __SANITIZE_ADDRESS__ || defined __SANITIZE_THREAD__
#define SANITIZED 1
#elif defined __has_feature
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define SANITIZED 1
#endif
#endif
#ifndef SANITIZED
#define SANITIZED 0
#endif

/* The rights that Landlock can forbid, each with the version that brought it. */
#define FS_FIRST      ((1ull << 13) - 1)
#define FS_REFER      (1ull << 13) /* 2 */
#define FS_TRUNCATE   (1ull << 14) /* 3 */
#define FS_IOCTL_DEV  (1ull << 15) /* 5 */
#define NET_TCP       3ull         /* 4: bind, connect */
#define SCOPED        3ull         /* 6: abstract sockets, signals to others */
#define READ          (uint64_t)(LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR)
#define MAKE_SOCKETS  (uint64_t)(LANDLOCK_ACCESS_FS_MAKE_SOCK | LANDLOCK_ACCESS_FS_REMOVE_FILE)
#define WRITE         (~(uint64_t)LANDLOCK_ACCESS_FS_EXECUTE)
#define OF_FILES_ONLY (LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE | FS_TRUNCATE)

/* The first version refuses every rename between directories, whatever the rules say, and a
 * bucket's compactions and repairs end with one. */
#define VERSION_FOR_BUCKETS 2
#define LINKS_MAX           8u
#define FILTER_LEN_MAX      128u

/* The ruleset's attributes, as in version 6 of linux/landlock.h. An older kernel accepts them too,
 * if the fields that it doesn't know are 0. */
struct ruleset {
    uint64_t fs, net, scoped;
};

struct sandbox {
    long version;  /* Landlock's version; below 1 without Landlock */
    int ruleset;   /* the ruleset's descriptor, or -1 */
    int error;     /* why a kernel with Landlock has made no ruleset, or 0 */
    uint64_t fs;   /* the file access rights that this version can deny */
    bool internet; /* allows TCP and UDP sockets */
    bool netlink;  /* allows listing the interfaces' addresses, for name resolution and mDNS */
    bool is_guest; /* another user owns some files, so root keeps CAP_DAC_OVERRIDE */
};

struct filter {
    struct sock_filter code[FILTER_LEN_MAX];
    uint16_t len;
};

static bool has_seccomp(void);
static long landlock_version(void);
static struct sandbox begin(long version, bool internet, bool netlink);
static void allow_own(struct sandbox *sandbox, const char *path, uint64_t access);
static void note_owner(struct sandbox *sandbox, const char *path);
static void allow(struct sandbox *sandbox, const char *path, uint64_t access);
static void allow_resolver(struct sandbox *sandbox);
static void allow_target_of(struct sandbox *sandbox, const char *link);
static void allow_reports(struct sandbox *sandbox);
static void enter(struct sandbox *sandbox, const struct log *log);
static void drop_capabilities(bool is_guest);
static bool restrict_calls(const struct sandbox *sandbox);
static void restrict_rings(void);

void sandbox_enter_bucketd(const struct config *config, uint64_t bucket, const struct log *log)
{
    long version = landlock_version();
    struct sandbox sandbox = begin(version >= VERSION_FOR_BUCKETS ? version : 0, false, false);
    allow_own(&sandbox, layout_bucket(config->dir, bucket).text, WRITE);
    allow_own(&sandbox, config->run_dir, MAKE_SOCKETS);
    enter(&sandbox, log);
}

void sandbox_enter_netd(const struct config *config, const struct log *log)
{
    struct sandbox sandbox = begin(landlock_version(), true, true);
    allow_resolver(&sandbox);
    allow_own(&sandbox, config->run_dir, READ | MAKE_SOCKETS); /* the operator's key */
    note_owner(&sandbox, config->network.tls_cert_file);
    note_owner(&sandbox, config->network.tls_key_file);
    note_owner(&sandbox, config->network.users_file);
    enter(&sandbox, log);
}

void sandbox_enter_webd(const struct config *config, const struct log *log)
{
    struct sandbox sandbox = begin(landlock_version(), true, false);
    note_owner(&sandbox, config->network.tls_cert_file);
    note_owner(&sandbox, config->network.tls_key_file);
    enter(&sandbox, log);
}

void sandbox_enter_archived(const struct config *config, const char *readable, const char *writable,
                            const struct log *log)
{
    const bool is_s3 = archive_url_is_s3(config->archive.url);
    const long version = landlock_version();
    /* Unpacking moves segments between directories, as a bucket does. */
    const bool is_too_old = version < VERSION_FOR_BUCKETS && readable == NULL && writable != NULL;
    struct sandbox sandbox = begin(is_too_old ? 0 : version, is_s3, is_s3);
    if (is_s3) {
        allow_resolver(&sandbox);
        allow(&sandbox, "/usr/share/ca-certificates", READ);
        const char *bundle = getenv("SSL_CERT_FILE"); /* common/portable.c has found it */
        if (bundle != NULL && bundle[0] == '/')
            allow_target_of(&sandbox, bundle);
    } else {
        allow_own(&sandbox, config->archive.url, WRITE);
    }
    if (readable != NULL)
        allow_own(&sandbox, readable, READ);
    if (writable != NULL)
        allow_own(&sandbox, writable, WRITE);
    enter(&sandbox, log);
}

void sandbox_deny_io_uring(void)
{
    /* If this fails, so does entering, which logs it. */
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0)
        restrict_rings();
}

const char *sandbox_missing(void)
{
    long version = landlock_version();
    bool seccomp = has_seccomp();
    if (version >= VERSION_FOR_BUCKETS)
        return seccomp ? NULL : "seccomp";
    if (version >= 1)
        return seccomp ? "Landlock for bucketd" : "Landlock for bucketd and seccomp";
    return seccomp ? "Landlock" : "Landlock and seccomp";
}

/* Probes with a filter at the address NULL: only a kernel that supports filters tries to read it,
 * and fails with EFAULT. */
static bool has_seccomp(void)
{
#ifdef ARCH
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, NULL) != 0 && errno == EFAULT;
#else
    return false;
#endif
}

/* --- Files --- */

static long landlock_version(void)
{
    return syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
}

static struct sandbox begin(long version, bool internet, bool netlink)
{
    struct sandbox sandbox = {
        .version = version, .ruleset = -1, .internet = internet, .netlink = netlink};
    sandbox.fs = FS_FIRST | (version >= 2 ? FS_REFER : 0) | (version >= 3 ? FS_TRUNCATE : 0) |
                 (version >= 5 ? FS_IOCTL_DEV : 0);
    struct ruleset set = {.fs = sandbox.fs,
                          .net = version >= 4 && !internet ? NET_TCP : 0,
                          .scoped = version >= 6 ? SCOPED : 0};
    if (version >= 1) {
        sandbox.ruleset = (int)syscall(SYS_landlock_create_ruleset, &set, sizeof set, 0);
        sandbox.error = sandbox.ruleset < 0 ? errno : 0;
    }
    /* The C library reads these in every process. */
    allow(&sandbox, "/sys/devices/system/cpu", READ);
    allow(&sandbox, "/etc/localtime", READ);
    /* A rule applies to an inode, and /proc makes new ones when memory is short. Keeping this one
     * open for good prevents that. */
    if (sandbox.ruleset >= 0 && open("/proc/self", O_PATH | O_CLOEXEC) >= 0)
        allow(&sandbox, "/proc/self", READ);
    if (SANITIZED)
        allow_reports(&sandbox);
    return sandbox;
}

/* Allows a path of the node's own, as opposed to the system's, and notes its owner. */
static void allow_own(struct sandbox *sandbox, const char *path, uint64_t access)
{
    note_owner(sandbox, path);
    allow(sandbox, path, access);
}

/* Notes whether another user owns the path, in which case root keeps CAP_DAC_OVERRIDE. Files that
 * the supervisor opens count too, since the process itself checks whether they have changed. */
static void note_owner(struct sandbox *sandbox, const char *path)
{
    struct stat status;
    sandbox->is_guest |= stat(path, &status) == 0 && status.st_uid != geteuid();
}

/* Allows access to a path and all below it. A path that doesn't exist is skipped. */
static void allow(struct sandbox *sandbox, const char *path, uint64_t access)
{
    struct stat status;
    int fd = open(path, O_PATH | O_CLOEXEC);
    if (fd < 0)
        return;
    ASSERT(fstat(fd, &status) == 0);
    if (!S_ISDIR(status.st_mode))
        access &= OF_FILES_ONLY;
    struct landlock_path_beneath_attr rule = {.allowed_access = access & sandbox->fs,
                                              .parent_fd = fd};
    if (sandbox->ruleset >= 0)
        syscall(SYS_landlock_add_rule, sandbox->ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
    close(fd);
}

static void allow_resolver(struct sandbox *sandbox)
{
    /* Names are resolved with what is installed for that: settings, and libraries that are loaded
     * when they are first needed. */
    static const char *const resolver[] = {"/etc",
                                           "/run/systemd/resolve",
                                           "/run/NetworkManager",
                                           "/run/resolvconf",
                                           "/lib",
                                           "/lib64",
                                           "/usr/lib",
                                           "/usr/lib64"};
    static const char *const settings[] = {"/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf",
                                           "/etc/host.conf", "/etc/gai.conf"};
    for (unsigned i = 0; i < sizeof resolver / sizeof *resolver; i++)
        allow(sandbox, resolver[i], READ);
    for (unsigned i = 0; i < sizeof settings / sizeof *settings; i++)
        allow_target_of(sandbox, settings[i]);
}

/* Allows reading a symbolic link's target and the files in the target's folder, since the target
 * may be replaced, or not exist yet. */
static void allow_target_of(struct sandbox *sandbox, const char *link)
{
    char path[PATH_MAX], target[PATH_MAX], folder[PATH_MAX];
    snprintf(path, sizeof path, "%s", link);
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        ssize_t len = readlink(path, target, sizeof target);
        if (len <= 0)
            break;
        size_t kept = target[0] == '/' ? 0 : (size_t)(strrchr(path, '/') + 1 - path);
        if (kept + (size_t)len >= sizeof path)
            return;
        memcpy(path + kept, target, (size_t)len);
        path[kept + (size_t)len] = '\0';
    }
    allow(sandbox, link, LANDLOCK_ACCESS_FS_READ_FILE);
    strrchr(path, '/')[1] = '\0';
    /* A rule for the root would make every file readable. */
    if (realpath(path, folder) != NULL && strcmp(folder, "/") != 0)
        allow(sandbox, folder, LANDLOCK_ACCESS_FS_READ_FILE);
}

/* A sanitizer reads the program for the names of functions, and writes to the file that log_path
 * names. */
static void allow_reports(struct sandbox *sandbox)
{
    static const char *const variables[] = {"ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS"};
    static const char *const programs[] = {"/proc/self/exe", "/lib", "/usr/lib"};
    for (unsigned i = 0; i < 3; i++) {
        allow(sandbox, programs[i], READ);
        const char *options = getenv(variables[i]);
        const char *path = options != NULL ? strstr(options, "log_path=/") : NULL;
        if (path == NULL)
            continue;
        path = strchr(path, '/');
        char *folder = strndup(path, strcspn(path, ":"));
        ASSERT(folder != NULL);
        *strrchr(folder, '/') = '\0';
        allow(sandbox, folder, WRITE);
        free(folder);
    }
}

/* --- Entering the sandbox --- */

static void enter(struct sandbox *sandbox, const struct log *log)
{
    drop_capabilities(sandbox->is_guest);
    bool landlock = false;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        log_warn(log, "sandbox.failed", "part=no_new_privs error=\"%s\"", strerror(errno));
    if (sandbox->ruleset >= 0) {
        landlock = syscall(SYS_landlock_restrict_self, sandbox->ruleset, 0) == 0;
        sandbox->error = landlock ? 0 : errno;
        close(sandbox->ruleset);
    }
    if (sandbox->error != 0)
        log_warn(log, "sandbox.failed", "part=Landlock error=\"%s\"", strerror(sandbox->error));
    bool seccomp = restrict_calls(sandbox);
    const int error = errno;
    if (!seccomp && has_seccomp())
        log_warn(log, "sandbox.failed", "part=seccomp error=\"%s\"", strerror(error));
    log_debug(log, "sandbox.entered", "landlock=%ld seccomp=%d", landlock ? sandbox->version : 0,
              seccomp);
}

/* Drops the capabilities that a node started by root has. */
static void drop_capabilities(bool is_guest)
{
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2] = {0};
    if (syscall(SYS_capget, &head, sets) != 0)
        return;
    uint32_t kept = is_guest ? sets[0].permitted & (1u << CAP_DAC_OVERRIDE) : 0;
    struct __user_cap_data_struct fewer[2] = {{.permitted = kept, .effective = kept}};
    syscall(SYS_capset, &head, fewer);
}

#ifdef ARCH
static void add(struct filter *filter, uint16_t code, uint32_t value, uint8_t if_true,
                uint8_t if_false)
{
    ASSERT(filter->len < FILTER_LEN_MAX);
    filter->code[filter->len++] = (struct sock_filter){code, if_true, if_false, value};
}

static void load(struct filter *filter, size_t offset)
{
    add(filter, BPF_LD | BPF_W | BPF_ABS, (uint32_t)offset, 0, 0);
}

static void answer(struct filter *filter, uint32_t action)
{
    add(filter, BPF_RET | BPF_K, action, 0, 0);
}

/* Adds a rule: if the loaded word equals `value`, the system call gets this action. */
static void answer_if(struct filter *filter, long value, uint32_t action)
{
    add(filter, BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)value, 0, 1);
    answer(filter, action);
}

static bool install(struct filter *filter)
{
    struct sock_fprog program = {.len = filter->len, .filter = filter->code};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

/* Denies io_uring_setup. That call has the same number on all architectures, so the filter needn't
 * check which one this is. */
static void restrict_rings(void)
{
    struct filter filter = {0};
    load(&filter, offsetof(struct seccomp_data, nr));
    answer_if(&filter, SYS_io_uring_setup, SECCOMP_RET_ERRNO | EPERM);
    answer(&filter, SECCOMP_RET_ALLOW);
    (void)install(&filter);
}

/* Installs the seccomp filter. It lists what is denied, because a list of allowed calls would break
 * with the next C library. */
static bool restrict_calls(const struct sandbox *sandbox)
{
    static const long denied[] = {
        SYS_execve,       SYS_execveat,        SYS_process_vm_readv, SYS_process_vm_writev,
        SYS_pidfd_getfd,  SYS_mount,           SYS_umount2,          SYS_pivot_root,
        SYS_chroot,       SYS_setns,           SYS_unshare,          SYS_open_by_handle_at,
        SYS_bpf,          SYS_perf_event_open, SYS_io_uring_setup,   SYS_userfaultfd,
        SYS_add_key,      SYS_keyctl,          SYS_request_key,      SYS_init_module,
        SYS_finit_module, SYS_kexec_load,      SYS_setuid,           SYS_setresuid,
    };
    const uint32_t no = SECCOMP_RET_ERRNO | EPERM;
    struct filter filter = {0};
    load(&filter, offsetof(struct seccomp_data, arch));
    add(&filter, BPF_JMP | BPF_JEQ | BPF_K, ARCH, 1, 0);
    answer(&filter, no); /* the calls of 32-bit programs have other numbers */
    load(&filter, offsetof(struct seccomp_data, nr));
#ifdef __x86_64__
    add(&filter, BPF_JMP | BPF_JGE | BPF_K, 0x40000000, 0, 1);
    answer(&filter, no); /* and so have those of x32 */
#endif
    for (unsigned i = 0; i < sizeof denied / sizeof *denied; i++)
        answer_if(&filter, denied[i], no);
    answer_if(&filter, SYS_io_uring_enter, no); /* a ring may be sent over a socket */
    answer_if(&filter, SYS_io_uring_register, no);
    if (!SANITIZED) /* LeakSanitizer stops the other threads with it */
        answer_if(&filter, SYS_ptrace, no);
    add(&filter, BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 1, 0);
    answer(&filter, SECCOMP_RET_ALLOW);
    load(&filter, offsetof(struct seccomp_data, args));
    answer_if(&filter, AF_UNIX, SECCOMP_RET_ALLOW);
    if (sandbox->internet) {
        answer_if(&filter, AF_INET, SECCOMP_RET_ALLOW);
        answer_if(&filter, AF_INET6, SECCOMP_RET_ALLOW);
    }
    if (sandbox->netlink)
        answer_if(&filter, AF_NETLINK, SECCOMP_RET_ALLOW);
    answer(&filter, SECCOMP_RET_ERRNO | EAFNOSUPPORT);
    return install(&filter);
}
#else
static void restrict_rings(void)
{
}

static bool restrict_calls(const struct sandbox *)
{
    return false;
}
#endif
