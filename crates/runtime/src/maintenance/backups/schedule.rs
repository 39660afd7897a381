//! The schedule of backups: where they go, and how often they are made.
//!
//! A program may set a schedule in code, and the settings override each part of that schedule. For example, with only
//! `BACKUP_EVERY=1m`, a node backs up each minute into the directory that the program has named.

use std::time::Duration;

use catga_config::BackupSettings;

use crate::{Backups, StartFault};

/// Where backups go, and how often.
#[derive(Clone, Debug)]
pub(crate) struct BackupSchedule {
    /// The directory or the bucket, with the rule for how many backups are kept there.
    pub(crate) into: Backups,
    pub(crate) every: Duration,
}

impl BackupSchedule {
    /// Combines the schedule that the program has set, if any, with `settings`. Returns `None` if neither of them sets
    /// an interval.
    ///
    /// # Errors
    /// When a setting is invalid, the interval is zero, or there is an interval but no directory.
    pub(crate) fn configured(
        of_program: Option<Self>,
        settings: &BackupSettings,
    ) -> Result<Option<Self>, StartFault> {
        let interval_of_program = of_program.as_ref().map(|schedule| schedule.every);
        let Some(every) = settings.every.get()?.or(interval_of_program) else { return Ok(None) };
        let invalid = |why: &str| StartFault::BadOption {
            option: "backup.every",
            value: format!("{every:?}"),
            why: why.to_owned(),
        };
        if every.is_zero() {
            return Err(invalid("it must be a time above 0, such as 1m"));
        }

        let mut into = match (of_program, settings.dir.get()?) {
            (Some(schedule), Some(dir)) => schedule.into.with_dir(dir),
            (Some(schedule), None) => schedule.into,
            (None, Some(dir)) => Backups::new(dir),
            (None, None) => return Err(invalid("it needs `backup.dir` (BACKUP_DIR)")),
        };

        // `BACKUP_KEEP` is either a number of backups, such as `3`, or an age, such as `2d`.
        if let Some(count) = settings.keep.get()? {
            into = into.keep(count.get());
        }
        if let Some(age) = settings.keep.age() {
            into = into.keep_for(age);
        }
        Ok(Some(Self { into, every }))
    }
}

#[cfg(test)]
mod tests {
    use catga_config::SETTINGS;

    use super::*;

    /// Returns the destination and the interval in seconds that result from these environment `variables`.
    fn configure(
        of_program: Option<BackupSchedule>,
        variables: &[(&str, &str)],
    ) -> Result<Option<(Backups, u64)>, String> {
        let settings = SETTINGS.backup.read(&variables.iter().copied().collect());
        let schedule =
            BackupSchedule::configured(of_program, &settings).map_err(|fault| fault.to_string())?;
        Ok(schedule.map(|schedule| (schedule.into, schedule.every.as_secs())))
    }

    #[test]
    fn settings_override_the_program_and_an_interval_needs_a_directory() {
        let dir = ("BACKUP_DIR", "/b");
        let every = ("BACKUP_EVERY", "1m");
        let of_program = |seconds| {
            Some(BackupSchedule { into: "/own".into(), every: Duration::from_secs(seconds) })
        };

        assert_eq!(configure(None, &[dir]), Ok(None));
        assert_eq!(configure(None, &[dir, every]), Ok(Some(("/b".into(), 60))));
        assert_eq!(configure(of_program(5), &[every]), Ok(Some(("/own".into(), 60))));
        assert_eq!(
            configure(of_program(5), &[dir, ("BACKUP_KEEP", "3")]),
            Ok(Some((Backups::new("/b").keep(3), 5)))
        );
        assert_eq!(
            configure(of_program(5), &[dir, ("BACKUP_KEEP", "2d")]),
            Ok(Some((Backups::new("/b").keep_for(Duration::from_hours(48)), 5)))
        );
        assert!(configure(None, &[every]).is_err_and(|why| why.contains("BACKUP_DIR")));
        assert!(configure(of_program(0), &[]).is_err_and(|why| why.contains("above 0")));
    }
}
