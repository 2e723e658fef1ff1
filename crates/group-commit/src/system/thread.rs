//! Threads, locks and memory from the C library, because the libraries cannot use `std`. Start with
//! [`Mutex`].

use core::alloc::{GlobalAlloc, Layout};
use core::cell::UnsafeCell;
use core::ffi::{c_int, c_uint, c_void};
use core::ops::{Deref, DerefMut};
use core::ptr::null_mut;

/// Memory for a `pthread_mutex_t`, a `pthread_attr_t` or a `sem_t`.
type Opaque = [u64; 8];

/// mfschunkserver may lock all of its memory, which the default of 8 MiB would multiply.
const STACK_BYTES: usize = 256 << 10;
/// The alignment that `malloc` guarantees.
const MALLOC_ALIGNMENT: usize = 16;

// SAFETY: The signatures are those of glibc on 64-bit Linux.
unsafe extern "C" {
    pub safe fn pthread_self() -> usize;
    safe fn usleep(microseconds: c_uint) -> c_int;
    fn free(memory: *mut c_void);
    fn malloc(size: usize) -> *mut c_void;
    fn pthread_attr_init(attributes: *mut Opaque) -> c_int;
    fn pthread_attr_setstacksize(attributes: *mut Opaque, size: usize) -> c_int;
    fn pthread_create(
        thread: *mut usize,
        attributes: *const Opaque,
        run: extern "C" fn(*mut c_void) -> !,
        argument: *mut c_void,
    ) -> c_int;
    fn pthread_mutex_lock(mutex: *mut Opaque) -> c_int;
    fn pthread_mutex_unlock(mutex: *mut Opaque) -> c_int;
    fn sem_post(semaphore: *mut Opaque) -> c_int;
    fn sem_wait(semaphore: *mut Opaque) -> c_int;
}

struct MallocAllocator;

#[cfg_attr(preload, global_allocator)]
static ALLOCATOR: MallocAllocator = MallocAllocator;

// SAFETY: `malloc` returns null or unused memory of the size, and a greater alignment is refused.
unsafe impl GlobalAlloc for MallocAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() > MALLOC_ALIGNMENT {
            return null_mut();
        }
        // SAFETY: `malloc` accepts any size.
        unsafe { malloc(layout.size()) }.cast()
    }

    unsafe fn dealloc(&self, memory: *mut u8, _: Layout) {
        // SAFETY: The caller has the memory from `alloc`.
        unsafe { free(memory.cast()) }
    }
}

/// A value that one thread at a time can use.
pub struct Mutex<T> {
    lock: UnsafeCell<Opaque>,
    value: UnsafeCell<T>,
}

// SAFETY: Only the thread that holds the lock accesses the value.
unsafe impl<T: Send> Sync for Mutex<T> {}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self { lock: UnsafeCell::new([0; _]), value: UnsafeCell::new(value) }
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        // SAFETY: Zeros are glibc's initial value of a mutex. The guard keeps it from being moved.
        unsafe { pthread_mutex_lock(self.lock.get()) };
        MutexGuard(self)
    }
}

/// Holds a [`Mutex`] until it is dropped.
pub struct MutexGuard<'a, T>(&'a Mutex<T>);

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: The guard holds the lock.
        unsafe { &*self.0.value.get() }
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: The guard holds the lock.
        unsafe { &mut *self.0.value.get() }
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        // SAFETY: The guard holds the lock.
        unsafe { pthread_mutex_unlock(self.0.lock.get()) };
    }
}

/// A counter that threads can wait for.
pub struct Semaphore(UnsafeCell<Opaque>);

// SAFETY: A `sem_t` is made for several threads.
unsafe impl Sync for Semaphore {}

impl Semaphore {
    /// Creates a semaphore with the value 0, which glibc represents with zeros.
    pub const fn new() -> Self {
        Self(UnsafeCell::new([0; _]))
    }

    pub fn increase(&'static self) {
        // SAFETY: The semaphore is valid, and never moves.
        unsafe { sem_post(self.0.get()) };
    }

    /// Waits until the value is positive, and decreases it.
    pub fn decrease(&'static self) {
        // SAFETY: The semaphore is valid, and never moves. Only a signal can end the wait early.
        while unsafe { sem_wait(self.0.get()) } != 0 {}
    }
}

/// Starts a thread that never ends. Returns whether that was possible.
pub fn spawn(run: extern "C" fn(*mut c_void) -> !) -> bool {
    let mut attributes = [0; _];
    // SAFETY: The attributes are initialised before they are used, and own no memory.
    unsafe {
        pthread_attr_init(&raw mut attributes);
        pthread_attr_setstacksize(&raw mut attributes, STACK_BYTES);
        pthread_create(&mut 0, &raw const attributes, run, null_mut()) == 0
    }
}

pub fn sleep_ms(milliseconds: u32) {
    usleep(milliseconds * 1000);
}
