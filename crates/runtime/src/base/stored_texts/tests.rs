//! Pins the texts that stored records contain. Never change an expected text here.

use std::time::Duration;

use catga_vocabulary::Fault;

use super::*;

#[test]
fn a_fault_writes_its_code_and_its_wait() {
    let wait = Duration::from_secs(2);
    let text = Fault::new(FaultCode::NotLeader, "any: words").with_retry_after(wait).to_string();
    assert_eq!(text, "not-leader: any: words (retry after 2000 ms)");
    assert_eq!(
        keeping_code_and_wait(&text, str::to_uppercase),
        "not-leader: ANY: WORDS (retry after 2000 ms)"
    );
    assert_eq!(without_wait(&text), "not-leader: any: words");
}

#[test]
fn the_reason_of_a_blocked_saga_has_a_name_and_a_quote() {
    let reason = "the compensation `refund` was rejected: no: `ann`";
    assert_eq!(split_quote(reason), Some(("the compensation `refund` was rejected", "no: `ann`")));
    assert!(
        split_name(reason).is_some_and(|split| split.name == "refund" && split.is_compensation)
    );
    assert!(split_name("it has panicked: no `ann`").is_none());
}

#[test]
fn a_callee_ends_its_message_with_the_state_of_the_saga() {
    let messages = ["paused", "stuck", "waiting"].map(|state| with_saga_state("it is", state));
    assert_eq!(messages, ["it is paused", "it is stuck", "it is waiting"]);
    assert_eq!(messages.map(|message| is_saga_blocked(&message)), [true, true, false]);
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
