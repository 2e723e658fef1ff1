//! The errors and limits of reading another program's list of machines. See [`ImportError`].

/// The most machines that a file may list, after its ranges are expanded.
pub const MAX_MACHINES: usize = 10_000;

/// The reason why a file cannot be imported. It never quotes a value, which may be a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportError {
    /// The line, counted from 1, or 0 for the whole file.
    pub line: usize,
    pub message: String,
    pub hint: &'static str,
    /// Whether the file exceeds a limit. Such a file is not given to Ansible either.
    pub exceeds_limit: bool,
}

impl ImportError {
    pub fn new(line: usize, message: impl Into<String>, hint: &'static str) -> Self {
        Self { line, message: message.into(), hint, exceeds_limit: false }
    }

    /// Creates the error for a file that exceeds `limit`, such as `10000 machines`.
    pub fn past_limit(line: usize, limit: &str) -> Self {
        let hint = "copy the machines of this cluster into a file of their own";
        Self {
            exceeds_limit: true,
            ..Self::new(line, format!("this exceeds the limit of {limit}"), hint)
        }
    }

    pub fn too_many_machines(line: usize) -> Self {
        Self::past_limit(line, &format!("{MAX_MACHINES} machines"))
    }
}
