//! The steps of a promotion and a demotion.
