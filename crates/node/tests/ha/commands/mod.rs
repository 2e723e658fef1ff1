//! What people, mfsctl and keepalived ask of a master.
