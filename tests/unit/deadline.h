/* DEADLINE_S is how many seconds a unit test waits for something that must happen. It only detects
 * a hang, so it is generous. */
#pragma once

#define DEADLINE_S 120u
