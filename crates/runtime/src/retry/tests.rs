//! One table of the retries of all kinds of work.

use catga_vocabulary::FaultCode;

use super::WorkClass::{Bridge, Job, Subscriber};
use super::*;

const ALL: &[WorkClass] = &[Job, Subscriber, Bridge];
const DAY: u64 = 86_400;
const DEFAULT: Option<Retry> = None;
const TWICE: Option<Retry> = Some(Retry::fixed(2, Duration::from_secs(2)));
const DEAD: Next = Next::DeadLetter;

type Error = (FailureKind, RetryHints);

/// The second at which an attempt fails, its error, and what must follow.
type Attempt = (u64, Error, Next);

fn error(kind: FailureKind, code: FaultCode, reason: Option<Reason>) -> Error {
    let mut hints = RetryHints::default();
    hints.code = Some(code);
    hints.reason = reason;
    (kind, hints)
}

fn retry(ms: u64) -> Next {
    Next::Retry(Duration::from_millis(ms))
}

fn wait(ms: u64) -> Next {
    Next::Postponed(Duration::from_millis(ms))
}

fn policy(class: WorkClass, retry: Option<Retry>) -> Policy {
    let mut limits = Limits::default();
    limits.delivery_attempts = 3;
    Policy::new(class, retry, &limits)
}

fn check(name: &str, policy: Policy, attempts: &[Attempt]) {
    let mut tally = Tally::default();
    for (index, &(second, (kind, hints), expected)) in attempts.iter().enumerate() {
        let counted = tally.attempts + u32::from(!matches!(expected, Next::Postponed(_)));
        let next = decide(&policy, &mut tally, kind, hints, Duration::from_secs(second), 0);
        assert_eq!((next, tally.attempts), (expected, counted), "{name}: {index} of {policy:?}");
    }
}

#[test]
#[rustfmt::skip]
fn each_kind_of_work_follows_the_table() {
    let transient = FailureKind::Transient;
    let postponed = FailureKind::Postponed(Duration::from_secs(30));
    let failed = error(transient, FaultCode::Internal, None);
    let later = (transient, failed.1.with_wait(Duration::from_secs(9)));
    let invalid = error(FailureKind::Permanent, FaultCode::StreamEnded, None);
    let outage = error(transient, FaultCode::NotLeader, None);
    let full = error(transient, FaultCode::Overloaded, Some(Reason::Queued));
    let busy = error(transient, FaultCode::Overloaded, None);
    let breaker = error(postponed, FaultCode::DependencyUnavailable, None);
    let queued = error(postponed, FaultCode::DependencyUnavailable, Some(Reason::Queued));
    let slow = error(postponed, FaultCode::DeadlineInDoubt, Some(Reason::CalleeAtWork));

    let row = |name, classes: &[WorkClass], retry, attempts: &[Attempt]| {
        for &class in classes {
            check(name, policy(class, retry), attempts);
        }
    };
    row("a permanent error", ALL, DEFAULT, &[(0, invalid, DEAD)]);
    row("a permanent error", ALL, TWICE, &[(0, invalid, DEAD)]);
    row("the attempts end", &[Subscriber, Bridge], DEFAULT, &[(0, failed, retry(100)), (DAY, failed, retry(200)), (DAY, failed, DEAD)]);
    row("the attempts end", ALL, TWICE, &[(0, failed, retry(2000)), (1, failed, DEAD)]);
    row("the period ends", &[Job], DEFAULT, &[(5, failed, retry(100)), (6, busy, retry(200)), (DAY + 4, failed, retry(400)), (DAY + 5, failed, DEAD)]);
    row("an error lengthens the delay", ALL, DEFAULT, &[(0, later, retry(9000))]);
    row("an error lengthens the delay", ALL, TWICE, &[(0, later, retry(9000))]);

    row("an outage restarts the period", &[Job], DEFAULT, &[(0, failed, retry(100)), (DAY, outage, retry(200)), (3 * DAY, failed, retry(400)), (4 * DAY, failed, DEAD)]);
    row("an outage restarts the period", &[Job], TWICE, &[(0, full, wait(5000)), (DAY, outage, wait(5000)), (3 * DAY, full, wait(5000)), (4 * DAY, full, DEAD)]);
    for own in [DEFAULT, TWICE] {
        row("an outage restarts the period", &[Bridge], own, &[(0, full, wait(0)), (DAY, outage, wait(0)), (3 * DAY, full, wait(0)), (4 * DAY, full, DEAD)]);
        row("an outage has no limit", &[Subscriber, Bridge], own, &[(0, outage, wait(0)), (9 * DAY, outage, wait(0))]);
        row("a turn has no limit", &[Job, Subscriber], own, &[(0, queued, wait(30_000)), (9 * DAY, slow, wait(30_000))]);
        row("a turn holds up a queue", &[Bridge], own, &[(0, queued, wait(30_000)), (DAY, queued, DEAD)]);
    }

    row("an overload costs an attempt a period", &[Subscriber], DEFAULT, &[(0, busy, wait(0)), (DAY, busy, retry(100)), (DAY + 1, busy, wait(0))]);
    row("an overload costs an attempt a period", &[Subscriber], TWICE, &[(0, full, wait(0)), (DAY, full, retry(2000))]);
    row("a failure ends an overload", &[Job], TWICE, &[(0, full, wait(5000)), (1, failed, retry(2000)), (DAY, full, wait(5000))]);
    row("a handler's overload counts", ALL, TWICE, &[(0, busy, retry(2000)), (1, busy, DEAD)]);

    row("an open breaker has no limit", &[Job, Subscriber], DEFAULT, &[(0, breaker, wait(30_000)), (9 * DAY, breaker, wait(30_000))]);
    row("an open breaker holds up a queue", &[Bridge], DEFAULT, &[(0, breaker, wait(30_000)), (DAY, breaker, DEAD)]);
    row("an open breaker counts", ALL, TWICE, &[(0, breaker, retry(30_000)), (1, breaker, DEAD)]);

    let resumed = |seconds| policy(Job, DEFAULT).after_pause(Duration::from_secs(seconds));
    check("a pause restarts the period", resumed(DAY - 1), &[(0, failed, retry(100)), (9 * DAY, failed, retry(200))]);
    check("an old pause does not", resumed(DAY), &[(0, failed, retry(100)), (9 * DAY, failed, DEAD)]);
}
