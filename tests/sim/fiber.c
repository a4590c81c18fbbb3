/* Fibers by ucontext, with the notes that AddressSanitizer needs at each change of stack.
 *
 * Only a stack's first use goes through ucontext, whose functions each make a system call: these
 * were a fifth of a run's time. All later changes are jumps. */
#undef _FORTIFY_SOURCE /* it refuses a jump to another stack */
#include "tests/sim/fiber.h"

#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>
#include <ucontext.h>

#include "common/assert.h"

#define STACK_BYTES (256u << 10)

#ifndef __has_feature
#define __has_feature(x) 0
#endif
#if defined(__SANITIZE_ADDRESS__) || __has_feature(address_sanitizer)
#include <sanitizer/common_interface_defs.h>
#define SWITCH_BEGIN(save, bottom, size) __sanitizer_start_switch_fiber(save, bottom, size)
#define SWITCH_END(save, bottom, size)   __sanitizer_finish_switch_fiber(save, bottom, size)
#else
#define SWITCH_BEGIN(save, bottom, size) ((void)0)
#define SWITCH_END(save, bottom, size)   ((void)0)
#endif

struct fiber {
    ucontext_t first; /* not on a stack: AddressSanitizer would guard its place for ever */
    jmp_buf own, resumer;
    void (*fn)(void *arg);
    void *arg;
    void *stack;
    void *fake_stack, *resumer_fake_stack; /* AddressSanitizer's */
    const void *resumer_bottom;
    size_t resumer_size;
    bool entered, ended;
    struct fiber *next_idle;
};

_Noreturn static void enter(struct fiber *fiber);
static void fiber_main(unsigned high, unsigned low);

struct fiber *fiber_new(struct fibers *idle, void (*fn)(void *arg), void *arg)
{
    struct fiber *fiber = idle->first;
    if (fiber != NULL) {
        idle->first = fiber->next_idle;
    } else {
        fiber = calloc(1, sizeof *fiber);
        ASSERT(fiber != NULL);
        fiber->stack = malloc(STACK_BYTES);
        ASSERT(fiber->stack != NULL);
    }
    fiber->fn = fn;
    fiber->arg = arg;
    fiber->ended = false;
    return fiber;
}

bool fiber_resume(struct fiber *fiber)
{
    ASSERT(!fiber->ended);
    if (_setjmp(fiber->resumer) == 0)
        enter(fiber);
    SWITCH_END(fiber->resumer_fake_stack, NULL, NULL);
    return fiber->ended;
}

void fiber_yield(struct fiber *fiber)
{
    if (_setjmp(fiber->own) == 0) {
        SWITCH_BEGIN(&fiber->fake_stack, fiber->resumer_bottom, fiber->resumer_size);
        _longjmp(fiber->resumer, 1);
    }
    SWITCH_END(fiber->fake_stack, &fiber->resumer_bottom, &fiber->resumer_size);
}

void fiber_free(struct fibers *idle, struct fiber *fiber)
{
    ASSERT(fiber->ended);
    fiber->next_idle = idle->first;
    idle->first = fiber;
}

void fibers_release(struct fibers *idle)
{
    while (idle->first != NULL) {
        struct fiber *fiber = idle->first;
        idle->first = fiber->next_idle;
        free(fiber->stack);
        free(fiber);
    }
}

_Noreturn static void enter(struct fiber *fiber)
{
    if (fiber->entered) {
        SWITCH_BEGIN(&fiber->resumer_fake_stack, fiber->stack, STACK_BYTES);
        _longjmp(fiber->own, 1);
    }
    fiber->entered = true;
    ucontext_t *first = &fiber->first;
    ASSERT(getcontext(first) == 0);
    first->uc_stack.ss_sp = fiber->stack;
    first->uc_stack.ss_size = STACK_BYTES;
    first->uc_link = NULL;
    uintptr_t self = (uintptr_t)fiber;
    makecontext(first, (void (*)(void))fiber_main, 2, (unsigned)(self >> 32), (unsigned)self);
    SWITCH_BEGIN(&fiber->resumer_fake_stack, fiber->stack, STACK_BYTES);
    setcontext(first);
    abort();
}

/* makecontext passes ints only: the pointer comes in two halves. */
static void fiber_main(unsigned high, unsigned low)
{
    struct fiber *fiber = (struct fiber *)(((uintptr_t)high << 32) | low);
    SWITCH_END(NULL, &fiber->resumer_bottom, &fiber->resumer_size);
    for (;;) {
        fiber->fn(fiber->arg);
        fiber->ended = true;
        fiber_yield(fiber);
    }
}
