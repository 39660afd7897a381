//! The limits of a node. One line declares both a setting and the field of [`Limits`] that it overrides.
//!
//! To add a limit:
//!
//! 1. Check it where the input arrives, before memory is allocated for it. An option that programs set is a setting,
//!    and belongs to [`Limits`] or to the `Server` of `catga-http`.
//! 2. Reject input above the limit with a message that names the limit and its option.
//! 3. Report the fill level of a table or queue as a `FillLevel`, and say in `node/health/nearly_full.rs` of the
//!    runtime what happens at the limit.
//! 4. Add it to `docs/reference/limits.md` if a program or a client can meet it.

use std::time::Duration;

use catga_host::VariableError;

use crate::SETTINGS;
use crate::kind::{bytes, count, positive, time};
use crate::typed_section::sections;

macro_rules! limits {
    ($($(#[$details:meta])* $name:ident: $type:ty = $kind:ident($default:literal $(, $check:ident)?), $meaning:literal;)*) => {
        sections! { LimitSettings { $($name: $type = $kind().default($default), $meaning;)* } }

        /// The limits of a node. Each queue and each wait has one.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Limits {
            $(#[doc = concat!($meaning, ": ", $default, ".")] $(#[$details])* pub $name: $type,)*
        }

        impl Default for Limits {
            fn default() -> Self {
                Self { $($name: SETTINGS.limits.$name.built_in()),* }
            }
        }

        impl LimitSettings {
            /// Overrides each of `limits` that is set here.
            ///
            /// # Errors
            /// When a value is invalid.
            pub fn assign(&self, limits: &mut Limits) -> Result<(), VariableError> {
                $(self.$name.assign(&mut limits.$name)?;)*
                Ok(())
            }

            /// The paths of those `limits` that are zero, and must not be.
            pub fn invalid_zeros(limits: &Limits) -> impl Iterator<Item = &'static str> {
                let checked = [$($((concat!("limits.", stringify!($name)), $check(limits.$name)),)?)*];
                checked.into_iter().filter(|(_, is_valid)| !is_valid).map(|(path, _)| path)
            }
        }
    };
}

limits! {
    command_bytes: usize = bytes("1MiB", above_zero), "The most bytes of a command's payload";
    answer_bytes: usize = bytes("1MiB", above_zero), "The most bytes of an answer, and of each of its events";
    /// A command counts once more for every 16 KiB of its payload. That bounds the bytes of all payloads.
    in_flight: usize = positive("16384", above_zero), "The most durable commands in flight";
    queue_wait: Duration = time("1s"), "How long a command waits for admission";
    /// The backlog is the number of waiting or running durable commands. Zero disables early rejection.
    free_backlog: usize = count("1024"), "The backlog above which an overloaded node rejects early";
    /// Past it, commands wait for the table. Past twice as many, they are rejected. Zero lets a table fall behind.
    table_lag: u64 = count("16384"), "The most transactions by which a working table is behind";
    deadline: Duration = time("10s", above_zero), "The deadline of a call that sets none";
    visible_wait: Duration = time("1s"), "The wait for a position, or until a read model shows a commit";
    reruns: u32 = count("32"), "How often a handler runs again after conflicts";
    /// The event then becomes a dead letter, or its subscriber pauses.
    delivery_attempts: u32 = positive("10", above_zero), "The attempts to deliver an event";
    dead_letters: usize = positive("256", above_zero), "The most failed events of a subscriber or a table that hold up their streams";
    /// A subscriber keeps further ones as ranges of the history. A table stops.
    parked: usize = positive("4096", above_zero), "The most events that are listed behind dead letters";
    /// It includes catching up with the cluster. With [`Duration::MAX`] the node waits without a limit, and logs each
    /// minute why.
    start_wait: Duration = time("60s", above_zero), "The wait for a leader at the start";
    drain_wait: Duration = time("30s"), "The wait for commands and deliveries at the stop";
    /// Each takes about 300 bytes. Past the limit, commands with new keys are rejected. The limit covers the keys of a
    /// node without a data directory, and keys recorded before engine version 5. All others are on disk.
    keys: usize = positive("1000000", above_zero), "The most idempotency keys in memory";
    /// Past the limit, commands that add jobs are rejected.
    sends: usize = positive("1000000", above_zero), "The most jobs that wait or are dead letters";
    /// The others wait in the journal. While all these slots are taken, each command may still run an eighth as many, as
    /// long as it stays within the limit itself.
    sends_running: usize = positive("256", above_zero), "The most jobs that run at once";
    /// A saga that waits for a timer, an event, a child or a retry does not count. Each command has a reserve, as for
    /// `sends_running`.
    sagas_running: usize = positive("4096", above_zero), "The most sagas that run at once";
    /// It counts the calls of `saga.run` and the commands without a `Tx`. A step stops counting once it waits for a saga
    /// or sends a command to another application. Each command has a reserve, as for `sends_running`.
    steps_running: usize = positive("256", above_zero), "The most steps of sagas that run at once";
    /// `within` replaces it for a step.
    attempt_timeout: Duration = time("5m", above_zero), "The timeout of one attempt at a delivery, or at a job or step without a `Tx`";
    stall_wait: Duration = time("30s", above_zero), "How long background work may be due without progress";
    /// The job is then a dead letter, and the saga is paused or stuck.
    retry_period: Duration = time("24h"), "How long a failing job or step is retried";
    /// The holder renews its leases after a third of it. It must outlast a failover of the journal.
    lease_time: Duration = time("30s", above_zero), "How long the leases of a silent process last";
    /// Its answer stays. [`Duration::MAX`] keeps everything.
    ended_sagas: Duration = time("720h"), "How long the steps of an ended saga are kept";
    /// A longer pause lets one round forget more streams, and costs fewer checkpoints of views.
    forget_interval: Duration = time("60s", above_zero), "The pause between two rounds of forgetting";
    compaction_interval: Duration = time("1h", above_zero), "The pause between two searches for segments to compact";
}

fn above_zero<T: Default + PartialOrd>(limit: T) -> bool {
    limit > T::default()
}
