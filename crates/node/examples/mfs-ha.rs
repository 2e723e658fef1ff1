//! The executable of the node program. It only calls [`node::main`]. mfsctl's `build.rs` builds it
//! and embeds it.

fn main() -> std::process::ExitCode {
    node::main()
}
