// Prints whether `cpuid` reports `rdrand`, a constant with the bytes of `cpuid`, and a number from libstdc++.
#include <cpuid.h>
#include <stdio.h>

// The members of `std::random_device`, so that no C++ compiler is needed.
void initialize(void *device, void *token)
    asm("_ZNSt13random_device7_M_initERKNSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEEE");
unsigned next(void *device) asm("_ZNSt13random_device9_M_getvalEv");

int main(void) {
    static long device[1024];
    struct { const char *text; size_t length, capacity[2]; } token = {"default", 7, {7}};
    initialize(device, &token);
    unsigned a, b, c, d;
    volatile unsigned constant = 0xa20f;
    __cpuid(1, a, b, c, d);
    printf("rdrand %d, constant %x, number %u\n", !!(c & bit_RDRND), constant, next(device));
}
