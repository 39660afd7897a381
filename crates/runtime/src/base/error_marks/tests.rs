//! Texts as earlier builds store, send and read them. They are never changed.

use super::*;
use crate::base::supervisor::Interrupted;

#[test]
fn a_fault_writes_its_code_and_its_wait() {
    let code = FaultCode::NotLeader;
    let wait = Duration::from_secs(2);
    let text = Fault::new(code, "any: words").with_retry_after(wait).to_string();
    assert_eq!(text, "not-leader: any: words (retry after 2000 ms)");
    assert_eq!(Marks::of(&text), Marks { code: Some(code), wait, reason: None });
    assert_eq!(
        keeping_code_and_wait(&text, str::to_uppercase),
        "not-leader: ANY: WORDS (retry after 2000 ms)"
    );
    assert_eq!(without_wait(&text), "not-leader: any: words");
    assert_eq!(Marks::of("no (retry after 86400000 ms)").wait, Duration::from_hours(1));
}

#[test]
fn a_wrapped_fault_keeps_its_wait_and_its_reason() {
    for (mark, reason) in [
        ("its rate limit is reached", Reason::Queued),
        (" calls are running and ", Reason::Queued),
        (
            "an earlier attempt may have reached its handler, and has no answer yet",
            Reason::CalleeAtWork,
        ),
        ("the attempt timed out after", Reason::TimedOut),
        ("deadline-before-start", Reason::MissedDeadline),
    ] {
        let marks = Marks::of(&format!("no mail: overloaded: {mark} (retry after 7 ms), sorry"));
        assert_eq!(
            marks,
            Marks { code: None, wait: Duration::from_millis(7), reason: Some(reason) }
        );
        for part in [&mark[1..], &mark[..mark.len() - 1]] {
            assert_eq!(Marks::of(part).reason, None, "earlier builds look for the whole mark");
        }
    }
}

#[test]
fn only_the_nodes_own_timeout_stays_readable() {
    let text = Interrupted::TimedOut(Duration::ZERO).to_string();
    assert!(is_own_timeout(&text));
    assert!(!is_own_timeout(&Fault::internal(text).to_string()));
}

#[test]
fn the_reason_of_a_blocked_saga_has_a_name_and_a_quote() {
    let reason = "the compensation `refund` was rejected: no: `ann`";
    assert_eq!(split_quote(reason), Some(("the compensation `refund` was rejected", "no: `ann`")));
    assert!(matches!(split_name(reason), Some(([_, "refund", _], true))));
    assert_eq!(split_name("it has panicked: no `ann`"), None);
}

#[test]
fn a_callee_ends_its_message_with_the_state_of_the_saga() {
    let messages = ["paused", "stuck", "waiting"].map(|it| with_saga_state("it is", it));
    assert_eq!(messages, ["it is paused", "it is stuck", "it is waiting"]);
    assert_eq!(messages.map(|it| is_saga_blocked(&it)), [true, true, false]);
}

#[test]
fn the_error_of_a_failed_message_says_where_it_came_from() {
    let stored = "message `orders/0@7`: an earlier message had its id";
    assert_eq!(split_message_name(stored), Some(("message `orders/0@7`", "orders/0")));
    assert_eq!(name_of_message("orders/0", 7), "message `orders/0@7`");
    assert!(has_foreign_id(stored) && has_foreign_id(OTHER_CONTENT));
}

#[test]
fn the_answer_of_a_cancelled_saga_has_its_reason() {
    use super::cancel_reason::*;
    for (reason, is_failing, stored, read) in [
        (BY_DEADLINE, false, "its deadline has passed", (true, false)),
        (BY_DEADLINE, true, "its deadline has passed, and it was failing", (false, true)),
        (
            BY_PARENT,
            true,
            "its parent does not wait for it any more, and it was failing",
            (false, true),
        ),
        ("fraud", true, "fraud", (false, false)),
    ] {
        let stored = format!("saga trip/k was cancelled: {stored}");
        assert_eq!(message(&"trip/k", reason, is_failing), stored);
        assert_eq!((is_only_late(&stored), was_failing(&stored)), read);
        assert_eq!(public_part(&stored), stored);
    }
    let stored = "saga trip/k was cancelled: fraud [not shown to its caller]";
    assert_eq!(message(&"trip/k", &private("fraud"), true), stored);
    assert_eq!(public_part(stored), "saga trip/k was cancelled");
}

#[test]
fn an_internal_fault_may_quote_the_operating_system() {
    let text = format!("cannot read: {}", std::io::Error::from_raw_os_error(5));
    assert!(is_io(&Fault::internal(text.clone())));
    assert!(!is_io(&Fault::new(FaultCode::Unreadable, text)));
    assert!(is_io(&Fault::internal("no volume").with_reason(FaultReason::Io)));
    assert!(!is_io(&Fault::internal("no volume")));
}
