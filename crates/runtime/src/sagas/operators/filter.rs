//! Defines the filter of a search for sagas, and applies it to a saga's record or to one of its events.
//!
//! A search for open sagas checks their records. A search that includes ended sagas checks events, since an ended saga
//! has no record. The conditions on the command, the key and the group are not checked here, but by the callers.

use catga_vocabulary::{RecordedEvent, Timestamp};

use super::status::outcome_of;
use crate::base::payload_json::searched_json;
use crate::command::catalog::Catalog;
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::{
    ANSWERED, BEGAN, COMPLETED, ENDED, PLANNED, SagaChange, SagaEvent,
};
use crate::sagas::{SagaRecord, SagaState, SagasSeen};
use crate::{SearchText, payload_json};

/// The names of the events in which [`SagaFilter::text`] is searched.
pub(super) const EVENTS_WITH_TEXT: &[&str] = &[BEGAN, PLANNED, COMPLETED, ANSWERED, ENDED];

/// Selects the sagas for [`Sagas::find`](crate::sagas::Sagas::find) and [`Sagas::groups`](crate::sagas::Sagas::groups).
///
/// A saga must meet all conditions that are set. The default selects all sagas that have not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaFilter {
    /// Only sagas in this state.
    pub state: Option<SagaState>,
    /// Only sagas of the command with this name.
    pub command: Option<String>,
    /// Only sagas whose keys begin with this text.
    pub key: String,
    /// Only sagas of the [group](crate::sagas::SagaGroup) with this id.
    pub cause: Option<String>,
    /// Only sagas that were blocked or failing at this [moment](crate::sagas::SagaGroup::seen), and have made no
    /// progress since.
    pub seen: Option<SagasSeen>,
    /// A broader selection than `state`, such as all sagas that are failing, paused or stuck.
    pub scope: SagaScope,
    /// Only sagas that have this text in their key, their caller, or a value of their input, steps or answer.
    pub text: Option<SearchText>,
    /// Only sagas that have ended with this kind of answer: `reply`, `rejection` or `fault`.
    pub outcome: Option<&'static str>,
    /// Only sagas that began at this time or later.
    pub since: Option<Timestamp>,
    /// Only sagas that began before this time.
    pub until: Option<Timestamp>,
}

/// The values of [`SagaFilter::scope`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SagaScope {
    /// The open sagas, unless the `state` or the `outcome` of the filter asks for ended sagas.
    #[default]
    Open,
    /// The sagas with a step or a compensation that has failed and is still retried.
    Failing,
    /// The sagas that are failing, paused or stuck.
    Troubled,
    /// Both open and ended sagas.
    All,
}

impl SagaFilter {
    /// True if ended sagas may pass the filter. A search must then read the history.
    pub fn includes_ended(&self) -> bool {
        if let Some(state) = self.state {
            return state == SagaState::Ended;
        }
        self.scope == SagaScope::All || (self.scope == SagaScope::Open && self.outcome.is_some())
    }

    /// True if the open saga with this `record` has the wanted scope, state and start time.
    pub(super) fn wants_record(&self, record: &SagaRecord) -> bool {
        let is_in_scope = match self.scope {
            SagaScope::Open | SagaScope::All => true,
            SagaScope::Failing => record.has_trouble() && record.block.is_none(),
            SagaScope::Troubled => record.has_trouble(),
        };
        let has_state = self.state.is_none_or(|state| state == record.state());
        // A filter with an outcome wants only ended sagas.
        is_in_scope && has_state && self.outcome.is_none() && self.wants_start(record.began_ms)
    }

    /// True if `began_ms` is between `since` and `until`.
    pub(super) fn wants_start(&self, began_ms: u64) -> bool {
        let began = Timestamp::from_millis(began_ms);
        self.since.is_none_or(|since| began >= since)
            && self.until.is_none_or(|until| began < until)
    }

    /// The names of the events that a scan of the history must read to find the wanted sagas.
    ///
    /// Each list includes `ANSWERED` or `ENDED`, since retention leaves only those events of an old saga.
    pub(super) fn event_names(&self) -> &'static [&'static str] {
        if self.text.is_some() {
            EVENTS_WITH_TEXT
        } else if self.outcome.is_some() {
            &[ANSWERED]
        } else if self.state.is_some() {
            // The state must be `Ended`, since a filter for any other state does not scan the history.
            &[ENDED]
        } else {
            &[BEGAN, ENDED]
        }
    }

    /// Checks one `event` of a saga against the filter.
    ///
    /// If the event matches, returns the field and the value that contain the filter's text, or an empty string if the
    /// filter has no text. Returns `None` if the event lacks the text, or does not fit the filter's times or outcome.
    pub(super) fn match_in(&self, event: &RecordedEvent, catalog: &Catalog) -> Option<String> {
        if !self.event_names().contains(&&*event.name) {
            return None;
        }
        let Ok(SagaEvent { at_ms, summary, change: Some(change), .. }) = SagaEvent::of(event)
        else {
            return None;
        };

        let fits_filter = match &change {
            // Check when the run began. An `Ended` event carries that time in its `summary`.
            SagaChange::Began(_) | SagaChange::Ended(_) => {
                self.wants_start(summary.map_or(at_ms, |run| run.began_ms))
            }
            SagaChange::Answered(answer) => {
                self.outcome.is_none_or(|outcome| outcome == outcome_of(answer))
            }
            // Ignore steps older than `since`, which belong to an earlier run. A saga is listed at its earliest match,
            // and the backward scan stops at `since`. An older match would therefore hide the saga.
            _ => self.since.is_none_or(|since| at_ms >= since.as_millis()),
        };
        if !fits_filter {
            return None;
        }

        // The summaries must have the words of all that is searched here: see `words.rs`.
        let Some(text) = &self.text else { return Some(String::new()) };
        let in_origin = || text.match_in_origin(&event.meta);
        let json_of = |command: &StoredCommand| {
            searched_json(catalog.format_of(&command.name), &command.payload)
        };
        let in_input = |json| text.match_in_json("input", &json);
        match change {
            SagaChange::Began(run) => in_input(json_of(&run.input)).or_else(in_origin),
            SagaChange::Planned(plan) => text
                .match_in("step", &plan.target)
                .or_else(|| in_input(payload_json(&plan.input)))
                .or_else(|| in_input(json_of(plan.compensation.as_ref()?))),
            SagaChange::Completed(result) | SagaChange::Answered(result) => {
                // A fault is not searched, since its text may be encrypted.
                if outcome_of(&result) == "fault" {
                    return None;
                }
                text.match_in_json("answer", &payload_json(&result.payload))
            }
            _ => in_origin(),
        }
    }
}
