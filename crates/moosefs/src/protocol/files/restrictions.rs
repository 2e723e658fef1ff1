//! The restrictions that an export places on a session. The master answers only "not permitted" to
//! a request that breaks one, so the session names the option. See [`ExportRestrictions`].

use std::ops::RangeInclusive;

use super::{FilesError, SetMode};
use crate::protocol::ReleaseVersion;

/// The first version of the master that restricts groups of storage classes instead of goals.
const CLASS_GROUPS_SINCE: ReleaseVersion = ReleaseVersion::new(4, 57, 0);

/// An operation that an export can disable: its bit, and its name in the `disable=` option.
#[derive(Debug, Clone, Copy)]
pub(super) struct DisableFlag(u32, &'static str);

impl DisableFlag {
    pub const CHOWN: Self = Self(0, "chown");
    pub const CHMOD: Self = Self(1, "chmod");
    pub const MKDIR: Self = Self(6, "mkdir");
    pub const UNLINK: Self = Self(7, "unlink");
    pub const RMDIR: Self = Self(8, "rmdir");
    pub const READDIR: Self = Self(13, "readdir");
    pub const APPENDCHUNKS: Self = Self(18, "appendchunks");
    pub const SNAPSHOT: Self = Self(19, "snapshot");
    pub const SETTRASH: Self = Self(20, "settrash");
    pub const SETSCLASS: Self = Self(21, "setsclass");
    pub const SETEATTR: Self = Self(22, "seteattr");
}

/// The bounds and the disabled operations of a session's export. The default restricts nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExportRestrictions {
    goals: RangeInclusive<u8>,
    /// The permitted groups of storage classes, one bit each.
    class_groups: u16,
    trash_seconds: RangeInclusive<u32>,
    /// The disabled operations, as a bit mask in MooseFS's numbering.
    disabled: u32,
}

impl Default for ExportRestrictions {
    fn default() -> Self {
        Self {
            goals: 0..=u8::MAX,
            class_groups: u16::MAX,
            trash_seconds: 0..=u32::MAX,
            disabled: 0,
        }
    }
}

impl ExportRestrictions {
    /// Decodes the part of a registration's response that follows the user mappings. Fields that
    /// the master has not sent restrict nothing.
    pub fn decode(fields: &[u8], master_version: ReleaseVersion) -> Self {
        let number = |at: usize| Some(u32::from_be_bytes(*fields.get(at..)?.first_chunk()?));
        let mut restrictions = Self::default();

        match fields.first_chunk() {
            Some(groups) if master_version >= CLASS_GROUPS_SINCE => {
                restrictions.class_groups = u16::from_be_bytes(*groups);
            }
            Some([lowest, highest]) => restrictions.goals = *lowest..=*highest,
            None => {}
        }
        if let Some((shortest, longest)) = number(2).zip(number(6)) {
            restrictions.trash_seconds = shortest..=longest;
        }

        // The mask is sent since 3.0.112 and 4.21, which introduced the option.
        restrictions.disabled = number(10).unwrap_or(0);
        restrictions
    }

    /// Fails if the export disables this operation.
    pub fn ensure_enabled(&self, DisableFlag(bit, name): DisableFlag) -> Result<(), FilesError> {
        if self.disabled >> bit & 1 == 0 { Ok(()) } else { forbidden_by(format!("disable={name}")) }
    }

    /// Fails if `goal` is outside the export's bounds.
    pub fn check_goal(&self, goal: u8) -> Result<(), FilesError> {
        if goal < *self.goals.start() {
            return forbidden_by(format!("mingoal={}", self.goals.start()));
        }
        if goal > *self.goals.end() {
            return forbidden_by(format!("maxgoal={}", self.goals.end()));
        }
        Ok(())
    }

    /// Fails if the export permits only some groups of storage classes. The group of a class is not
    /// known here, so this only explains a refusal that has no other cause.
    pub fn ensure_all_class_groups(&self) -> Result<(), FilesError> {
        if self.class_groups == u16::MAX {
            return Ok(());
        }

        let permitted = (0..u16::BITS).filter(|group| self.class_groups >> group & 1 == 1);
        let groups = Vec::from_iter(permitted.map(|group| group.to_string())).join(":");
        let groups = if groups.is_empty() { "-" } else { &groups };
        forbidden_by(format!("sclassgroups={groups}, or the equivalent mingoal and maxgoal"))
    }

    /// Fails if the trash time is outside the export's bounds. Like the master, it ignores the
    /// bound that `mode` cannot cross.
    pub fn check_trash_time(&self, seconds: u32, mode: SetMode) -> Result<(), FilesError> {
        let shortest = *self.trash_seconds.start();
        if seconds < shortest && mode != SetMode::Raise {
            return forbidden_by(format!("mintrashtime={}", format_period(shortest)));
        }

        let longest = *self.trash_seconds.end();
        if seconds > longest && mode != SetMode::Lower {
            return forbidden_by(format!("maxtrashtime={}", format_period(longest)));
        }
        Ok(())
    }
}

fn forbidden_by(option: String) -> Result<(), FilesError> {
    Err(FilesError::ForbiddenByExport(option))
}

/// Formats seconds as an export's option has them, in the largest unit that divides them.
fn format_period(seconds: u32) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let fitting = units.into_iter().find(|(size, _)| seconds > 0 && seconds.is_multiple_of(*size));
    let (size, unit) = fitting.unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forbidding_option(result: Result<(), FilesError>) -> Option<String> {
        match result {
            Ok(()) => None,
            Err(FilesError::ForbiddenByExport(option)) => Some(option),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn a_trash_time_is_checked_against_the_bound_that_its_mode_can_cross() {
        let fields = [&[1, 9][..], &5400_u32.to_be_bytes(), &172_800_u32.to_be_bytes()].concat();
        let restrictions = ExportRestrictions::decode(&fields, ReleaseVersion::new(3, 0, 97));

        for (seconds, mode, option) in [
            (5399, SetMode::Set, Some("mintrashtime=90m")),
            (5399, SetMode::Raise, None),
            (5400, SetMode::Set, None),
            (172_800, SetMode::Set, None),
            (172_801, SetMode::Raise, Some("maxtrashtime=2d")),
            (172_801, SetMode::Lower, None),
        ] {
            let found = forbidding_option(restrictions.check_trash_time(seconds, mode));
            assert_eq!(found.as_deref(), option, "{seconds} {mode:?}");
        }
    }

    #[test]
    fn newer_masters_send_class_groups_in_place_of_the_goals() {
        let older = ExportRestrictions::decode(&[0, 7], ReleaseVersion::new(4, 56, 6));
        assert_eq!(forbidding_option(older.check_goal(8)).as_deref(), Some("maxgoal=7"));
        assert_eq!(forbidding_option(older.ensure_all_class_groups()), None);

        let newer = ExportRestrictions::decode(&[0, 7], CLASS_GROUPS_SINCE);
        assert_eq!(forbidding_option(newer.check_goal(8)), None);
        let option = forbidding_option(newer.ensure_all_class_groups()).unwrap();
        assert!(option.starts_with("sclassgroups=0:1:2,"), "{option}");
    }
}
