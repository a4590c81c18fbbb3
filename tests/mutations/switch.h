/* Included in each mutated file. All processes of a test share a file with two bytes for each
 * mutation: whether it is on, and whether one of them has reached it. */
#pragma once

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

static volatile struct {
    bool is_on, is_reached;
} * mutation_switches;

/* Before main, which may close the sandbox. */
__attribute__((constructor)) static void mutation_map_switches(void)
{
    const int fd = open("/run/mutations", O_RDWR);
    if (fd < 0)
        return;
    const size_t size = (size_t)lseek(fd, 0, SEEK_END);
    mutation_switches = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
}

static inline bool mutation_is_on(int number)
{
    if (mutation_switches == NULL)
        return false;
    if (!mutation_switches[number].is_reached)
        mutation_switches[number].is_reached = true;
    return mutation_switches[number].is_on;
}
