//! Schedules: commands that are sent at the times of a cron expression, such as each night at 3:00.
//!
//! Each such time is an *occurrence*, and becomes one ordinary job. A schedule has one record in the journal, which
//! says up to which time its occurrences are sent. One effect makes the job and advances the record, so an occurrence
//! is sent once, whichever node leads.
//!
//! This file has the public types with which a program declares a schedule.
//!
//! - [`record`] has the record of a schedule.
//! - [`firing`] has the task that waits for each occurrence and sends it. Its header lists a schedule's states.
//! - [`missed`] has the rules for which occurrence is next after an edit, a pause or an outage.
//! - [`occurrence`] finds the schedule that has made a job or a saga, and reports an occurrence that fails.
//! - [`status`] has the requests of operators.
//! - [`cron`] computes the times of an expression, and [`dialect`] translates the cron syntax of other schedulers, such
//!   as Quartz.

pub(super) mod cron;
mod dialect;
mod firing;
#[cfg(test)]
mod fuzz;
pub(super) mod missed;
mod occurrence;
mod record;
mod status;

use std::any::type_name;
use std::time::Duration;

use catga_vocabulary::{
    Command, EncodedCommand, Fault, Missed, Retry, SendPolicy, Timestamp, check_tenant_name,
};

use self::cron::Cron;
pub(crate) use self::occurrence::Occurrence;
pub(crate) use self::record::{PREFIX, ScheduleRecord, key};
pub use self::status::ScheduleStatus;
pub(crate) use self::status::Schedules;
use super::follow_up;
use crate::StartFault;
use crate::command::catalog::Catalog;

/// How late an occurrence may be. Beyond that, [`Missed::None`] skips the occurrence, and any schedule that is still
/// waiting to send it is reported as overdue.
pub(crate) const LATE_MAX_MS: u64 = 60_000;

const NAME_BYTES_MAX: usize = 128;

/// The program's function that makes the command for the time of an occurrence.
type MakeCommand = Box<dyn Fn(Timestamp) -> Result<EncodedCommand, Fault> + Send + Sync>;

/// The command that follows an occurrence which has ended badly.
struct FollowUp {
    command: &'static str,
    /// The name of the command's Rust type, and its version.
    command_type: (&'static str, u32),
    make: MakeCommand,
}

/// A command that is sent once at each time of a cron expression, whichever node leads.
///
/// ```
/// # use catga::prelude::*;
/// use catga::{Missed, Schedule};
///
/// #[derive(Command, Serialize, Deserialize)]
/// #[command(name = "books.close")]
/// struct CloseBooks { day: Timestamp }
///
/// let nightly = Schedule::new("close-books", "0 3 * * * Europe/Berlin", |day| CloseBooks { day });
/// let builder = Catga::builder().schedule_with(nightly.missed(Missed::All));
/// ```
pub struct Schedule {
    name: String,
    /// The cron expression as the program has written it.
    text: String,
    /// The parsed expression, or why it is invalid. The error is reported when the node starts.
    cron: Result<Cron, String>,
    missed: Missed,
    /// The retries and the timeout of each occurrence.
    policy: SendPolicy,
    or_else: Option<FollowUp>,
    tenant: Option<String>,
    /// The name of the command.
    command: &'static str,
    /// The name of the command's Rust type, and its version.
    command_type: (&'static str, u32),
    make: MakeCommand,
}

/// A [`Schedule`] whose name, expression and command were found valid when the node started.
pub(crate) struct CheckedSchedule {
    pub(crate) name: String,
    cron: Cron,
    missed: Missed,
    /// The retries and the timeout of each occurrence.
    policy: SendPolicy,
    or_else: Option<FollowUp>,
    tenant: Option<String>,
    /// The name of the command.
    pub(crate) command: &'static str,
    make: MakeCommand,
}

impl CheckedSchedule {
    pub(crate) fn cron_text(&self) -> &str {
        &self.cron.text
    }
}

impl Schedule {
    /// A schedule whose `command` gets the time of each occurrence.
    ///
    /// `cron` has five fields, or six with the seconds first, and then an optional IANA time zone; the default is UTC.
    /// The node does not start if `cron` is invalid.
    ///
    /// A field may be a list, a range that may wrap (`22-2`), or have steps (`*/15`, `5/15`). The day may be `L`,
    /// `L-2`, `15W` or `LW`, and the weekday `FRI#2` or `FRIL`. If both are restricted, matching either is enough.
    /// `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly` work too. A changed expression applies once a node that
    /// has it leads, after the missed occurrences of the former one.
    pub fn new<C: Command>(
        name: impl Into<String>,
        cron: &str,
        command: impl Fn(Timestamp) -> C + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            text: cron.to_owned(),
            cron: Cron::parse(cron),
            missed: Missed::default(),
            policy: SendPolicy::default(),
            or_else: None,
            tenant: None,
            command: C::NAME,
            command_type: (type_name::<C>(), C::VERSION),
            make: Box::new(move |at| EncodedCommand::of(&command(at))),
        }
    }

    /// Sets which missed occurrences run, by default [`Missed::One`].
    #[must_use]
    pub fn missed(self, missed: Missed) -> Self {
        Self { missed, ..self }
    }

    /// Runs each occurrence for `tenant`. For all tenants, let the handler send a job for each with
    /// [`tenant`](catga_vocabulary::SendOptions::tenant).
    #[must_use]
    pub fn tenant(self, tenant: impl Into<String>) -> Self {
        Self { tenant: Some(tenant.into()), ..self }
    }

    /// Gives each occurrence this [`retry`](catga_vocabulary::SendOptions::retry).
    #[must_use]
    pub fn retry(mut self, retry: Retry) -> Self {
        self.policy.retry = Some(retry);
        self
    }

    /// Gives each occurrence this [`attempt_timeout`](catga_vocabulary::SendOptions::attempt_timeout).
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.policy.attempt_timeout = Some(timeout);
        self
    }

    /// Gives each occurrence this [`or_else`](catga_vocabulary::SendOptions::or_else). `command` gets the time of the
    /// occurrence.
    #[must_use]
    pub fn or_else<C: Command>(
        mut self,
        command: impl Fn(Timestamp) -> C + Send + Sync + 'static,
    ) -> Self {
        self.or_else = Some(FollowUp {
            command: C::NAME,
            command_type: (type_name::<C>(), C::VERSION),
            make: Box::new(move |at| EncodedCommand::of(&command(at))),
        });
        self
    }

    /// Lets a rejected occurrence end [without a dead letter](catga_vocabulary::SendOptions::ignore_rejection).
    #[must_use]
    pub fn ignore_rejection(mut self) -> Self {
        self.policy.ignores_rejection = true;
        self
    }

    /// Validates the schedule at the start of a node. `others` are the schedules that were validated before.
    pub(crate) fn check(
        self,
        catalog: &Catalog,
        has_tenants: bool,
        others: &[CheckedSchedule],
    ) -> Result<CheckedSchedule, StartFault> {
        let Self { name, text, cron, missed, policy, or_else, tenant, command, command_type, make } =
            self;
        let value = format!("{name:?} at {text:?}");
        let invalid = |why| StartFault::BadOption { option: "schedule", value: value.clone(), why };
        if name.trim().is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(invalid(format!("its name must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        if others.iter().any(|other| other.name == name) {
            return Err(invalid("another schedule has this name".to_owned()));
        }
        catalog.check_source_of(command).map_err(invalid)?;
        let (rust_name, version) = command_type;
        let entry = catalog.get(command).map_err(invalid)?;
        entry.check_sender(command, rust_name, version).map_err(invalid)?;
        policy.check().map_err(invalid)?;
        if let Some(or_else) = &or_else {
            follow_up::check_allowed(catalog, command).map_err(invalid)?;
            let (rust_name, version) = or_else.command_type;
            let entry = catalog.get(or_else.command).map_err(invalid)?;
            entry.check_sender(or_else.command, rust_name, version).map_err(invalid)?;
        }
        if let Some(tenant) = &tenant {
            check_tenant_name(tenant).map_err(invalid)?;
            if !has_tenants {
                return Err(invalid(
                    "it has a tenant; add `.separate_tenants()` to the builder".to_owned(),
                ));
            }
        }
        let cron = cron.map_err(invalid)?;
        Ok(CheckedSchedule { name, cron, missed, policy, or_else, tenant, command, make })
    }
}

catga_vocabulary::debug_struct!(Schedule, |schedule| name: schedule.name, cron: schedule.text);
