use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

use foldhash::fast::FixedState;

use super::{Action, FailedAttempt, RequestId, StepRequest, StepResult};
use crate::{Context, HashKey, IdCheck, JobHandle, StreamName, Timestamp};

/// The most ids that are noted between two results.
const IDS_MAX: usize = 256;

/// The identity and the context of one run of a saga.
#[derive(Clone, Debug)]
pub struct SagaInfo {
    /// The stream of the saga.
    pub stream: StreamName,
    /// The number of the run, from 0.
    pub run: u64,
    /// When the run began.
    pub began: Timestamp,
    /// The context of the call that began the saga.
    pub context: Context,
}

/// The state that a function and its driver share. It is the waker of the function too.
///
/// No waker is called and no code of the program runs under the lock.
pub(super) struct Link {
    pub(super) info: SagaInfo,
    state: Mutex<LinkState>,
}

#[derive(Default)]
pub(super) struct LinkState {
    pub(super) now: Timestamp,
    next_id: usize,
    /// The secret key of [`Saga::id`](super::Saga::id).
    pub(super) id_key: Option<HashKey>,
    /// The salt of the ids of a saga without that key, or zero.
    pub(super) id_salt: u64,
    /// Chooses among the ids that [`Saga::id`](super::Saga::id) draws. None unless the saga runs on a shard.
    pub(super) id_check: Option<Arc<IdCheck>>,
    /// The requests that the runtime has not taken yet, in order. None if the step was dropped.
    pub(super) requests: Vec<(RequestId, Option<Box<StepRequest>>)>,
    /// The full names of the ids that the function has asked for outside of calls, until the runtime takes them.
    pub(super) ids: Vec<StreamName>,
    /// The names that the function has passed to [`Saga::removed`](super::Saga::removed).
    pub(super) removed: BTreeSet<String>,
    /// The steps whose futures exist and have not completed.
    pub(super) open: HashMap<RequestId, OpenStep, FixedState>,
    /// The steps that were dropped after the runtime had taken their requests.
    pub(super) dropped: Vec<RequestId>,
    /// The requests that the next `keep` covers.
    pub(super) succeeded: Vec<RequestId>,
    pub(super) ended_calls: VecDeque<(RequestId, Result<StepResult, FailedAttempt>)>,
    /// The steps to poll.
    pub(super) woken: Vec<RequestId>,
    /// The waker of the task that owns the driver.
    pub(super) owner: Option<Waker>,
    /// True while the driver polls the function or wakes its steps.
    pub(super) is_driving: bool,
    pub(super) is_in_call: bool,
    /// The job of all calls.
    pub(super) job: JobHandle,
    pub(super) is_function_woken: bool,
    /// The label of the last step that has completed.
    pub(super) last_step: Option<String>,
    /// The first broken rule.
    pub(super) violation: Option<String>,
}

#[derive(Default)]
pub(super) struct OpenStep {
    /// None from a wake-up until the function polls the step, which it may never do.
    pub(super) waker: Option<Waker>,
    pub(super) result: Option<StepResult>,
    /// The number of attempts at the call that the runtime has started.
    pub(super) attempts: u32,
    /// How many attempts at the call have failed, including those on other nodes.
    pub(super) failed_attempts: u32,
    /// True while the latest attempt may run.
    pub(super) is_calling: bool,
}

impl Link {
    pub(super) fn new(info: SagaInfo) -> Arc<Self> {
        let state = LinkState { now: info.began, is_function_woken: true, ..LinkState::default() };
        Arc::new(Self { info, state: Mutex::new(state) })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and wakes the task that owns the driver.
    pub(super) fn wake_owner(&self, change: impl FnOnce(&mut LinkState)) {
        let mut state = self.lock();
        change(&mut state);
        let owner = state.owner.take();
        drop(state);
        if let Some(owner) = owner {
            owner.wake();
        }
    }
}

impl Wake for Link {
    fn wake(self: Arc<Self>) {
        let mut state = self.lock();
        if state.is_driving {
            state.is_function_woken = true;
        } else {
            drop(state);
            // Only the driver wakes steps, so this wake-up comes from a future that is not a step.
            self.wake_owner(LinkState::awaits_no_step);
        }
    }
}

impl LinkState {
    /// Adds a request; none if it is invalid.
    pub(super) fn request(
        &mut self,
        request: Result<Box<StepRequest>, String>,
    ) -> Option<RequestId> {
        let request = request.map_err(|why| self.violate(why)).ok()?;
        if self.is_in_call {
            let label = request.label();
            self.violate(format!(
                "step `{label}` is inside of `saga.run(…)`; move it out of the closure"
            ));
            return None;
        }
        let id = RequestId(self.next_id);
        self.next_id += 1;
        self.requests.push((id, Some(request)));
        Some(id)
    }

    /// The id that the next request gets.
    pub(super) const fn next_request(&self) -> RequestId {
        RequestId(self.next_id)
    }

    /// Adds a request that has no result.
    pub(super) fn mark(&mut self, request: Result<StepRequest, String>) {
        let id = self.request(request.map(Box::new));
        self.succeeded.extend(id);
    }

    /// Changes an open step and wakes it.
    pub(super) fn change(&mut self, id: RequestId, change: impl FnOnce(&mut OpenStep)) {
        if let Some(step) = self.open.get_mut(&id) {
            change(step);
            self.woken.push(id);
        }
    }

    /// Records the name of an id. Ids requested inside a call are skipped, since a replay does not run calls.
    pub(super) fn note_id(&mut self, name: StreamName) {
        if !self.is_in_call && self.ids.len() < IDS_MAX {
            self.ids.push(name);
        }
    }

    pub(super) fn keep(&mut self) {
        let kept = std::mem::take(&mut self.succeeded);
        self.request(Ok(Box::new(StepRequest::new(Action::Keep(kept), "keep", 0))));
    }

    pub(super) fn violate(&mut self, why: String) {
        self.violation.get_or_insert(why);
    }

    pub(super) fn awaits_no_step(&mut self) {
        let place = match &self.last_step {
            Some(step) => format!("after `{step}`"),
            None => "before its first result".to_owned(),
        };
        self.violate(format!(
            "{place} the function awaits a future that is not a saga step; wrap it in `saga.run(…)`, or use \
             `saga.sleep(…)`"
        ));
    }
}
