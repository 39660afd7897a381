use std::time::Duration;

use catga_config::{LimitSettings, SETTINGS};
use catga_host::VariableError;

use crate::StartFault;

/// The limits of a node. Each queue and each wait has one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The most bytes of a command's payload: 1 MiB.
    pub command_bytes: usize,
    /// The most bytes of a command's answer, and of each of its events: 1 MiB.
    pub answer_bytes: usize,
    /// The most durable commands in flight on this node: 16,384. A command counts once more for every 16 KiB
    /// of its payload, so that all payloads together have at most 256 MiB.
    pub in_flight: usize,
    /// How long a command waits for admission once `in_flight` is reached: 1 s.
    pub queue_wait: Duration,
    /// The number of waiting or running durable commands above which an overloaded node rejects early: 1,024. Zero
    /// disables early rejection.
    pub free_backlog: usize,
    /// The default deadline of a call: 10 s.
    pub deadline: Duration,
    /// How long an answer waits for this node's views, and a read for the position that its caller has seen:
    /// 1 s.
    pub visible_wait: Duration,
    /// How often a handler runs again after conflicts before the command fails: 32.
    pub reruns: u32,
    /// The attempts to deliver an event before the subscriber pauses or the event becomes a dead letter: 10.
    pub delivery_attempts: u32,
    /// The dead letters of a subscriber with `each = "cluster"` before it pauses: 256.
    pub dead_letters: usize,
    /// The events that wait behind the dead letters of a subscriber before it pauses: 4,096.
    pub parked: usize,
    /// How long a starting node waits for a leader, and until it has caught up with the cluster: 60 s. With
    /// [`Duration::MAX`] it waits without a limit, and logs each minute why.
    pub start_wait: Duration,
    /// How long a draining node waits for commands and deliveries in flight: 30 s.
    pub drain_wait: Duration,
    /// The most idempotency keys that a node holds in memory until they expire: 1,000,000, of about 300 bytes each.
    /// Past the limit, commands with new keys are rejected. The limit covers the keys of a node without a data
    /// directory, and keys recorded before engine version 5. All others are on disk, and have no limit.
    pub keys: usize,
    /// The most sends that wait or are dead letters: 1,000,000. Past the limit, commands that add sends are rejected.
    pub sends: usize,
    /// The most sends that run at once: 256. The others wait in the journal. While all these slots are taken, each
    /// command may still run an eighth as many, as long as it stays within the limit itself.
    pub sends_running: usize,
    /// The most sagas that run steps at once: 4,096. A saga that waits for a timer, an event, a child or a retry
    /// does not count. Each command has a reserve, as for `sends_running`.
    pub sagas_running: usize,
    /// The timeout of one attempt at a call of a saga, or at a send or step without a `Tx`: 5 minutes. `within`
    /// replaces it for a step.
    pub attempt_timeout: Duration,
    /// How long background work may be due without progress before the health reports it: 30 s.
    pub stall_wait: Duration,
    /// How long a failing send or step is retried: a day. The send is then a dead letter, and the saga is paused or
    /// stuck.
    pub retry_period: Duration,
    /// How long the input and the steps of an ended saga are kept: 30 days. Its answer stays. [`Duration::MAX`] keeps
    /// everything.
    pub ended_sagas: Duration,
}

/// Each limit takes its default and its override from the setting of the same name.
macro_rules! from_settings {
    ($($limit:ident)*) => {
        impl Default for Limits {
            fn default() -> Self {
                Self { $($limit: SETTINGS.limits.$limit.built_in()),* }
            }
        }

        impl Limits {
            pub(crate) fn apply(&mut self, settings: &LimitSettings) -> Result<(), VariableError> {
                $(settings.$limit.assign(&mut self.$limit)?;)*
                Ok(())
            }
        }
    };
}

from_settings! {
    command_bytes answer_bytes in_flight queue_wait free_backlog deadline visible_wait reruns delivery_attempts
    dead_letters parked start_wait drain_wait keys sends sends_running sagas_running attempt_timeout stall_wait
    retry_period ended_sagas
}

impl Limits {
    /// Adds a fault for each invalid limit.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>) {
        let mut reject_zero = |option: &'static str, is_zero: bool| {
            if is_zero {
                let why = "it must be above zero".to_owned();
                faults.push(StartFault::BadOption { option, value: "0".to_owned(), why });
            }
        };
        reject_zero("limits.command_bytes", self.command_bytes == 0);
        reject_zero("limits.answer_bytes", self.answer_bytes == 0);
        reject_zero("limits.in_flight", self.in_flight == 0);
        reject_zero("limits.deadline", self.deadline.is_zero());
        reject_zero("limits.start_wait", self.start_wait.is_zero());
        reject_zero("limits.delivery_attempts", self.delivery_attempts == 0);
        reject_zero("limits.dead_letters", self.dead_letters == 0);
        reject_zero("limits.parked", self.parked == 0);
        reject_zero("limits.keys", self.keys == 0);
        reject_zero("limits.sends", self.sends == 0);
        reject_zero("limits.sends_running", self.sends_running == 0);
        reject_zero("limits.sagas_running", self.sagas_running == 0);
        reject_zero("limits.attempt_timeout", self.attempt_timeout.is_zero());
        reject_zero("limits.stall_wait", self.stall_wait.is_zero());
        let most = 1 << 24;
        if self.in_flight > most {
            let why = format!("it must be at most {most}; a node reaches its capacity long before");
            let value = self.in_flight.to_string();
            faults.push(StartFault::BadOption { option: "limits.in_flight", value, why });
        }
        // Both must fit into one record.
        for (option, limit, most) in [
            ("limits.dead_letters", self.dead_letters, 1024),
            ("limits.parked", self.parked, 65_536),
        ] {
            if limit > most {
                let why = format!(
                    "it must be at most {most}; retry or discard dead letters before there are more"
                );
                faults.push(StartFault::BadOption { option, value: limit.to_string(), why });
            }
        }
        // An entry contains an answer with its events, and a log accepts entries of 16 MiB.
        let most = 4 << 20;
        for (option, bytes) in [
            ("limits.command_bytes", self.command_bytes),
            ("limits.answer_bytes", self.answer_bytes),
        ] {
            if bytes > most {
                let why = format!("it must be at most {most}; store larger data elsewhere");
                faults.push(StartFault::BadOption { option, value: bytes.to_string(), why });
            }
        }
    }
}
