//! The state that is kept between two calls of `Node::health`: the checks that the program has registered, and the time
//! at which each finding began.
//!
//! Most findings are computed anew for each call. To tell an operator that the disk has been nearly full since 10:00,
//! the node must remember when it first saw that finding.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_vocabulary::{Timestamp, panic_message};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::{Finding, FindingCode};

/// A check of something outside the node. It returns its findings, or `None` once the checked thing no longer exists.
pub(crate) type Check = Arc<dyn Fn() -> Option<Vec<Finding>> + Send + Sync>;

/// The registered checks of a node, and the start times of its findings.
#[derive(Default)]
pub(crate) struct Checks {
    registered: Mutex<Vec<Check>>,
    /// When each of the current findings was first seen.
    start_times: Mutex<BTreeMap<FindingId, Timestamp>>,
}

/// Identifies a finding across calls. The message is left out, since it may contain numbers that change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FindingId {
    code: &'static str,
    parameters: BTreeMap<&'static str, String>,
}

impl Checks {
    /// Registers `check`. It will run within the tokio runtime of this caller, whichever thread asks for the health.
    pub(crate) fn add(&self, check: Check) {
        let runtime = Handle::try_current().ok();
        self.registered.lock().push(Arc::new(move || {
            let _entered = runtime.as_ref().map(Handle::enter);
            check()
        }));
    }

    /// Runs the registered checks, and removes each check that returns `None`.
    pub(crate) fn run(&self) -> Vec<Finding> {
        // The checks run on a copy of the list, without the lock, so that a check may call the node.
        let checks = self.registered.lock().clone();
        let mut findings = Vec::new();
        for check in checks {
            match catch_unwind(AssertUnwindSafe(&*check)) {
                Ok(Some(found)) => findings.extend(found),
                Ok(None) => self.registered.lock().retain(|other| !Arc::ptr_eq(other, &check)),
                // A check that panics must not hide the other findings.
                Err(panic) => findings.push(panic_finding(&*panic)),
            }
        }
        findings
    }

    /// Fills in the missing start times of `findings`. Each gets the time at which it was first seen, or `now` if it is
    /// new. The start times of findings that have ended are forgotten.
    pub(crate) fn set_start_times(&self, findings: &mut [Finding], now: Timestamp) {
        let mut start_times = self.start_times.lock();
        let earlier = std::mem::take(&mut *start_times);
        for finding in findings.iter_mut().filter(|finding| finding.since.as_millis() == 0) {
            let id = FindingId { code: finding.code, parameters: finding.parameters.clone() };
            finding.since = earlier.get(&id).copied().unwrap_or(now);
            start_times.insert(id, finding.since);
        }
    }
}

fn panic_finding(panic: &(dyn Any + Send)) -> Finding {
    let message = format!("a health check of the program panicked: {}", panic_message(panic));
    FindingCode::CheckPanicked.finding(message)
}
