//! Says which records and events of sagas a search wants.

use catga_core::{RecordedEvent, Timestamp};

use super::status::outcome_of;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{
    ANSWERED, BEGAN, COMPLETED, ENDED, PLANNED, SagaChange, SagaEvent,
};
use crate::sagas::{SagaRecord, SagaState, SagasSeen};
use crate::{SearchText, payload_json};

/// Which sagas [`Sagas::find`](crate::sagas::Sagas::find) and `groups` read. The default is all that have not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaFilter {
    /// Their state.
    pub state: Option<SagaState>,
    /// The name of their command.
    pub command: Option<String>,
    /// The beginning of their keys.
    pub key: String,
    /// The id of their [group](crate::sagas::SagaGroup).
    pub cause: Option<String>,
    /// Only those that were blocked or failing at this [moment](crate::sagas::SagaGroup::seen), and have not moved on since.
    pub seen: Option<SagasSeen>,
    /// Selects sagas of several states.
    pub scope: SagaScope,
    /// Their key, their caller, or a value of their input, their steps or their answer.
    pub text: Option<SearchText>,
    /// Only those that have ended with a `reply`, a `rejection` or a `fault`.
    pub outcome: Option<&'static str>,
    /// Only those that began at this time or later.
    pub since: Option<Timestamp>,
    /// Only those that began before this time.
    pub until: Option<Timestamp>,
}

/// The values of [`SagaFilter::scope`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SagaScope {
    /// The open sagas, unless the state or the outcome asks for ended ones.
    #[default]
    Open,
    /// Those with a step or a compensation that is still retried.
    Failing,
    /// Those that are failing, paused or stuck.
    Troubled,
    /// Open and ended ones.
    All,
}

impl SagaFilter {
    /// True if ended sagas may pass. A search then reads the history.
    pub fn includes_ended(&self) -> bool {
        let by_scope = self.scope == SagaScope::All
            || (self.scope == SagaScope::Open && self.outcome.is_some());
        self.state.map_or(by_scope, |state| state == SagaState::Ended)
    }

    pub(super) fn wants_record(&self, record: &SagaRecord) -> bool {
        let is_in_scope = match self.scope {
            SagaScope::Open | SagaScope::All => true,
            SagaScope::Failing => record.has_trouble() && record.block.is_none(),
            SagaScope::Troubled => record.has_trouble(),
        };
        let has_state = self.state.is_none_or(|it| it == record.state());
        is_in_scope && has_state && self.outcome.is_none() && self.wants_start(record.began_ms)
    }

    pub(super) fn wants_start(&self, began_ms: u64) -> bool {
        let began = Timestamp::from_millis(began_ms);
        self.since.is_none_or(|it| began >= it) && self.until.is_none_or(|it| began < it)
    }

    /// The names of the events by which a saga is found. Retention leaves only its answer and its end.
    pub(super) fn event_names(&self) -> &'static [&'static str] {
        match (&self.text, self.outcome, self.state) {
            (Some(_), ..) => &[BEGAN, PLANNED, COMPLETED, ANSWERED, ENDED],
            (None, Some(_), _) => &[ANSWERED],
            (None, None, Some(_)) => &[ENDED],
            (None, None, None) => &[BEGAN, ENDED],
        }
    }

    /// Where `event` has the text, unless something in it rules out its saga. Empty if no text is sought.
    pub(super) fn match_in(&self, event: &RecordedEvent, catalog: &Catalog) -> Option<String> {
        let decoded = self.event_names().contains(&&*event.name).then(|| SagaEvent::of(event));
        let Some(Ok(SagaEvent { at_ms, summary, change: Some(change), .. })) = decoded else {
            return None;
        };
        let may_pass = match &change {
            SagaChange::Began(_) | SagaChange::Ended(_) => {
                self.wants_start(summary.map_or(at_ms, |it| it.began_ms))
            }
            SagaChange::Answered(answer) => self.outcome.is_none_or(|it| it == outcome_of(answer)),
            // A step before `since` is of an earlier run, which a scan may not reach.
            _ => self.since.is_none_or(|it| at_ms >= it.as_millis()),
        };
        let Some(text) = self.text.as_ref().filter(|_| may_pass) else {
            return may_pass.then(String::new);
        };
        let in_origin = || text.match_in_origin(&event.meta);
        let in_input = |json| text.match_in_json("input", &json);
        match change {
            SagaChange::Began(run) => in_input(catalog.json_of(&run.input)).or_else(in_origin),
            SagaChange::Planned(plan) => text
                .match_in("step", &plan.target)
                .or_else(|| in_input(payload_json(&plan.input)))
                .or_else(|| in_input(catalog.json_of(plan.compensation.as_ref()?))),
            // The text of a fault may be encrypted.
            SagaChange::Completed(it) | SagaChange::Answered(it) => {
                let json = (outcome_of(&it) != "fault").then(|| payload_json(&it.payload))?;
                text.match_in_json("answer", &json)
            }
            _ => in_origin(),
        }
    }
}
