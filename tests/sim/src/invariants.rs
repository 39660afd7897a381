//! The invariants of a run, one per module. Each module names the source of its invariant, how it
//! is observed, and when it is checked.
//!
//! A run counts evaluations ([`Evaluations`]), because an invariant that was never evaluated proves
//! nothing.

mod appends;
mod completion;
mod conflicts;
mod cost;
mod deliveries;
mod durability;
mod evaluations;
mod exactly_once;
mod failures;
mod follow_ups;
mod history_reads;
mod isolation;
mod leaders;
mod leases;
mod lists;
mod liveness;
mod members;
mod model;
mod occurrences;
mod parcels;
mod reads;
mod replies;
mod resources;
mod retention;
mod sagas;
mod send_states;
mod snapshots;
mod tenants;
mod timers;
mod total_order;
mod views;
mod whole_values;

pub use self::evaluations::Evaluations;

pub(crate) use self::appends::{AnsweredAppend, check_appends};
pub(crate) use self::completion::{Excuses, open_work, unexplained_finding};
pub(crate) use self::conflicts::{
    BusyStreamReplies, check_busy_stream, check_guard, check_next_version, check_one_cancellation,
};
pub(crate) use self::cost::check_labels_recorded_once;
pub(crate) use self::deliveries::{check_delivery_order, missing_delivery, missing_receipt};
pub(crate) use self::durability::{check_durable, check_not_behind};
pub(crate) use self::exactly_once::{
    DeduplicationModel, check_created_once, check_key_retention, check_no_duplicates,
    check_same_answer,
};
pub(crate) use self::failures::{check_failures, missing_reaction};
pub(crate) use self::follow_ups::{check_follow_ups, missing_end_of_charge};
pub(crate) use self::history_reads::{Pages, check_former_state, check_pages, former_states};
pub(crate) use self::isolation::{TriggerOutcome, check_isolated, is_definite};
pub(crate) use self::leaders::Leaders;
pub(crate) use self::leases::{Claimed, HOLDER_PREFIX, Holdings};
pub(crate) use self::lists::{ListCheck, OpenAccounts};
pub(crate) use self::liveness::{SERVE_WAIT, check_started, eventually};
pub(crate) use self::members::{check_removal_noticed, check_removed_read, members_agree};
pub(crate) use self::model::{check_model, check_refusals, check_repeated, missing_effect};
pub(crate) use self::occurrences::check_occurrences;
pub(crate) use self::parcels::ParcelWork;
pub(crate) use self::reads::{check_read, missing_order};
pub(crate) use self::replies::check_own_reply;
pub(crate) use self::resources::{MeasuredNode, check_resources};
pub(crate) use self::retention::{
    Forgettable, check_history_of, check_no_secret, check_people, has_secret,
};
pub(crate) use self::sagas::{
    check_order, check_own_results, check_same_request, check_signals, check_steps, check_tickets,
};
pub(crate) use self::send_states::{ExportHistory, SeenState, check_send_state, outdated_status};
pub(crate) use self::snapshots::{Snapshots, check_records};
pub(crate) use self::tenants::{check_locker, check_stranger, check_tenants, missing_reminder};
pub(crate) use self::timers::check_timers;
pub(crate) use self::total_order::{AppliedEntries, RollingHashes, check_offsets_rise};
pub(crate) use self::views::check_views;
pub(crate) use self::whole_values::{check_refund, check_refunds, missing_booking};

use crate::Violation;

/// An invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Invariant {
    /// I1: acknowledged commands are durable.
    Durability,
    /// I2: a command takes effect exactly once.
    ExactlyOnce,
    /// I3: all nodes apply the same entries in the same order.
    TotalOrder,
    /// I4: reads return what their level guarantees.
    Reads,
    /// I5: a reply belongs to its own request.
    Replies,
    /// I6: each step of a saga either stays in effect or is compensated.
    Sagas,
    /// I8: a snapshot equals a replay of the entries that it replaces.
    Snapshots,
    /// I11: of several concurrent changes of one state, one succeeds.
    Conflicts,
    /// I12: no timer is early, repeated or lost.
    Timers,
    /// I13: one leader commits per term, and only members take part.
    Members,
    /// I14: a healthy majority makes progress.
    Liveness,
    /// I15: resource usage is bounded.
    Resources,
    /// I17: failures of user code are isolated.
    Isolation,
    /// I18: after the faults, all work completes or the health of a node names it.
    Completion,
    /// I19: each view equals a fold of the history, or its node says that it does not.
    Views,
    /// I20: subscribers and outboxes get each event, in the order of its stream.
    Deliveries,
    /// I21: only what is due is forgotten, and erased data is unreadable.
    Retention,
    /// I22: a lease has one holder, and its tokens rise.
    Leases,
    /// I23: no tenant sees or changes the data of another.
    Tenants,
    /// I24: no release reads a stored value in part.
    WholeValues,
}

impl Invariant {
    /// All invariants.
    pub const ALL: [Self; 20] = [
        Self::Durability,
        Self::ExactlyOnce,
        Self::TotalOrder,
        Self::Reads,
        Self::Replies,
        Self::Sagas,
        Self::Snapshots,
        Self::Conflicts,
        Self::Timers,
        Self::Members,
        Self::Liveness,
        Self::Resources,
        Self::Isolation,
        Self::Completion,
        Self::Views,
        Self::Deliveries,
        Self::Retention,
        Self::Leases,
        Self::Tenants,
        Self::WholeValues,
    ];

    /// Number and name, as in tables and reports.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Durability => "I1 acknowledged stays",
            Self::ExactlyOnce => "I2 effects count once",
            Self::TotalOrder => "I3 one order",
            Self::Reads => "I4 reads",
            Self::Replies => "I5 own answers",
            Self::Sagas => "I6 sagas",
            Self::Snapshots => "I8 snapshots",
            Self::Conflicts => "I11 one winner",
            Self::Timers => "I12 timers",
            Self::Members => "I13 leaders and members",
            Self::Liveness => "I14 goes on",
            Self::Resources => "I15 bounded",
            Self::Isolation => "I17 isolation",
            Self::Completion => "I18 completes or tells",
            Self::Views => "I19 views",
            Self::Deliveries => "I20 deliveries",
            Self::Retention => "I21 retention",
            Self::Leases => "I22 leases",
            Self::Tenants => "I23 tenants",
            Self::WholeValues => "I24 whole values",
        }
    }

    /// Its number, such as `I3`.
    pub fn number(self) -> &'static str {
        let title = self.title();
        title.split_once(' ').map_or(title, |(number, _)| number)
    }

    /// Creates a violation with what was observed.
    #[cold]
    pub(crate) fn broken(self, what: impl Into<String>) -> Violation {
        Violation { invariant: self, what: what.into() }
    }
}
