/*
 * Wraps ptrace(), so that the User-Mode Linux of Debian 13 runs on processors with AMX.
 *
 * That kernel keeps 2696 bytes of a process's XSAVE area, but the host accepts only a complete area. The rest holds the AMX
 * registers, which a guest process has no permission to use, so it can be filled with zeros.
 */
#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

#define CPUID_XSAVE_LEAF 0xd

static long (*libc_ptrace)(int, ...);
static unsigned int host_area_size;
/* Too large for a kernel stack. One buffer is enough, because a single thread traces all guest processes. */
static char padded_area[65536];

__attribute__((constructor)) static void initialise(void)
{
	unsigned int unused;

	libc_ptrace = dlsym(RTLD_NEXT, "ptrace");
	__get_cpuid_count(CPUID_XSAVE_LEAF, 0, &unused, &host_area_size, &unused, &unused);
}

long ptrace(int request, int pid, void *address, void *data)
{
	const struct iovec *area = data;
	struct iovec padded = { padded_area, host_area_size };
	int sets_area = request == PTRACE_SETREGSET && (long)address == NT_X86_XSTATE;

	if (sets_area && area->iov_len < host_area_size && host_area_size <= sizeof(padded_area)) {
		memcpy(padded_area, area->iov_base, area->iov_len);
		data = &padded;
	}

	return libc_ptrace(request, pid, address, data);
}
