/* Switches mutations on at run time, so that one build serves all of a mutation test. Each mutated
 * file includes this header, and asks mutation_is_on at each mutation. All processes of a test map
 * a file with two bytes for each mutation: whether it is on, and whether any of them has reached
 * it. Without that file, all mutations are off. */
#pragma once

#include <fcntl.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

static volatile struct {
    bool is_on, is_reached;
} *mutation_switches;

/* Maps the file before main, which may enter a sandbox. */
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
