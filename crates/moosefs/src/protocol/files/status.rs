//! The master's one-byte status codes and their messages. See [`MasterStatus`].

use std::fmt;

/// An error status from the master, in MooseFS's numbering.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MasterStatus(pub u8);

impl MasterStatus {
    pub const EPERM: Self = Self(1);
    pub const ENOTDIR: Self = Self(2);
    pub const ENOENT: Self = Self(3);
    /// Permission denied. For a registration, it means that there is no export for this address.
    pub const EACCES: Self = Self(4);
    pub const EEXIST: Self = Self(5);
    pub const EINVAL: Self = Self(6);
    pub const LOCKED: Self = Self(11);
    pub const CHUNKBUSY: Self = Self(14);
    pub const QUOTA: Self = Self(34);
    pub const BADPASSWORD: Self = Self(37);
    pub const NOTADMIN: Self = Self(49);
    pub const CLASSEXISTS: Self = Self(50);
    pub const NOSUCHCLASS: Self = Self(52);
    pub const ENAMETOOLONG: Self = Self(58);
}

impl fmt::Display for MasterStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            1 => "not permitted",
            2 => "not a directory",
            3 => "no such file or directory",
            4 => "permission denied",
            5 => "already exists",
            6 => "invalid argument",
            7 => "directory is not empty",
            8 => "chunk is lost",
            9 => "the master is out of memory",
            10 => "file would be too long",
            11 => "chunk is locked: it is being written",
            12 => "no chunkserver has free space",
            13 => "no such chunk",
            14 => "chunk is busy",
            19 => "the chunk has another version",
            21 => "no space left",
            22 => "input/output error",
            31 => "a path component is not a directory, or the path is invalid",
            33 => "the export is read-only",
            34 => "quota exceeded",
            35 => "the master does not know this session",
            36 => "a password is needed",
            37 => "wrong password",
            38 => "no such attribute",
            39 => "not supported",
            49 => "this operation needs an export with the option admin",
            50 => "a storage class with this name already exists",
            51 => "the maximum number of storage classes is reached",
            52 => "no such storage class",
            53 => "the storage class is in use",
            54 => "a chunkserver or client of the cluster is too old for this operation",
            58 => "name or path is too long",
            number => return write!(f, "MooseFS status {number}"),
        })
    }
}
