//! Hints as stored texts and records have them. These texts and bytes are never changed.

use prost::Message;

use super::record::RetryHintsRecord;
use super::*;

#[test]
fn a_fault_has_the_same_hints_as_a_value_and_as_a_text() {
    let fault =
        Fault::new(FaultCode::NotLeader, "any: words").with_retry_after(Duration::from_secs(2));
    let hints = RetryHints { code: Some(FaultCode::NotLeader), reason: None, wait_ms: 2000 };
    assert_eq!(RetryHints::of_fault(&fault), hints);
    assert_eq!(RetryHints::from_text("not-leader: any: words (retry after 2000 ms)"), hints);
}

#[test]
fn no_wait_exceeds_an_hour() {
    let hour = Duration::from_hours(1);
    assert_eq!(RetryHints::from_text("no (retry after 86400000 ms)").wait(), hour);
    let fault = Fault::internal("no").with_retry_after(Duration::MAX);
    assert_eq!(RetryHints::of_fault(&fault).wait(), hour);
}

#[test]
fn a_fault_within_a_string_keeps_its_wait_and_its_reason() {
    for (phrase, reason) in [
        ("its rate limit is reached", Reason::Queued),
        (" calls are running and ", Reason::Queued),
        (
            "an earlier attempt may have reached its handler, and has no answer yet",
            Reason::CalleeAtWork,
        ),
        ("the attempt timed out after", Reason::TimedOut),
        ("deadline-before-start", Reason::MissedDeadline),
    ] {
        let text = format!("no mail: overloaded: {phrase} (retry after 7 ms), sorry");
        let hints = RetryHints { code: None, reason: Some(reason), wait_ms: 7 };
        assert_eq!(RetryHints::from_text(&text), hints);
        assert_eq!(
            RetryHints::of_fault(&Fault::internal(text)),
            RetryHints { code: Some(FaultCode::Internal), ..hints }
        );
        for part in [&phrase[1..], &phrase[..phrase.len() - 1]] {
            let reason = RetryHints::from_text(part).reason;
            assert_eq!(reason, None, "only the whole phrase counts");
        }
    }
}

#[test]
fn a_fault_that_prints_another_one_keeps_its_own_values_and_gains_the_others() {
    let text = "billing: overloaded: its rate limit is reached (retry after 7 ms)";
    let outer = Fault::new(FaultCode::DependencyUnavailable, text);
    let code = Some(FaultCode::DependencyUnavailable);
    let hints = RetryHints { code, reason: Some(Reason::Queued), wait_ms: 7 };
    assert_eq!(RetryHints::of_fault(&outer), hints);

    let with_own_wait = outer.with_retry_after(Duration::from_millis(9));
    assert_eq!(RetryHints::of_fault(&with_own_wait), RetryHints { wait_ms: 9, ..hints });
}

#[test]
fn an_internal_fault_may_quote_the_operating_system() {
    let is_io = |fault: Fault| RetryHints::of_fault(&fault).reason == Some(Reason::Io);
    let text = format!("cannot read: {}", std::io::Error::from_raw_os_error(5));
    assert!(is_io(Fault::internal(text.clone())));
    assert!(!is_io(Fault::new(FaultCode::Unreadable, text)));
    assert!(!is_io(Fault::internal("no volume")));
}

#[test]
fn stored_hints_keep_their_meaning() {
    let read = |stored: &[u8]| {
        let record = RetryHintsRecord::decode(stored).expect("it is decoded");
        RetryHints::of_record(Some(&record), "starting: this text is not read")
    };
    let overloaded = RetryHints { code: Some(FaultCode::Overloaded), reason: None, wait_ms: 2000 };
    for (stored, hints) in [
        (&b""[..], RetryHints::default()),
        (b"\x0a\x0aoverloaded\x10\xd0\x0f", overloaded),
        (b"\x18\x01", RetryHints::of_reason(Reason::CalleeAtWork)),
        (b"\x18\x02", RetryHints::of_reason(Reason::Queued)),
        (b"\x18\x03", RetryHints::of_reason(Reason::TimedOut)),
        (b"\x18\x04", RetryHints::of_reason(Reason::MissedDeadline)),
        (b"\x18\x05", RetryHints::of_reason(Reason::Io)),
    ] {
        assert_eq!(read(stored), hints);
        assert_eq!(RetryHintsRecord::from(hints).encode_to_vec(), stored);
    }
    assert_eq!(read(b"\x0a\x05later\x18\x63"), RetryHints::default(), "those of a later build");
}
