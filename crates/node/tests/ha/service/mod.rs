//! The service decides: votes, fences and roles.
