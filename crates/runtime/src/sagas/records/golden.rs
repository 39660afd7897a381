//! Checks that stored bytes keep their meaning. It covers the fields that do not occur in the data of `tests/golden`.

use std::time::Duration;

use catga::Saga;
use catga_vocabulary::saga::{Driver, SagaInfo};
use catga_vocabulary::{Context, FaultCode, StreamName, Timestamp};
use prost::Message;
use uuid::Uuid;

use super::event::{EventCursor, MissedEvents, Plan, RunStart, SagaChange, SagaEvent, Skip};
use super::record::{Blocker, SagaRecord};
use crate::base::retry_hints::{Reason, RetryHints};
use crate::command::jobs::Cause;
use crate::sagas::waits::paused_children::PauseNote;
use crate::sagas::waits::receipts::Receipt;
use crate::scheduler::failures::Failures;

/// Decodes bytes that a release has stored. Such bytes must never be changed to make a test pass.
fn read<T: Message + Default>(stored: &[u8]) -> T {
    let value = T::decode(stored).expect("it is decoded");
    assert_eq!(value.encode_to_vec(), stored, "no field is unknown");
    value
}

#[test]
fn fields_of_earlier_releases_keep_their_meaning() {
    let failing = &read::<SagaRecord>(b"\x22\x08\x08\x03\x12\x04\x08\x02\x22\x00").failures[0];
    assert_eq!((failing.step, failing.failures.attempts), (3, 2));
    assert!(read::<Plan>(b"\x70\x01").is_queued);
    assert_eq!(read::<Plan>(b"\x7a\x02{}").shape, "{}");
    assert!(read::<Failures>(b"\x22\x00\x28\x01").is_by_crash);
    assert!(read::<Blocker>(b"\x78\x01").is_by_crash);
    assert_eq!(read::<Blocker>(b"\x32\x05\x12\x03pay").asked.expect("a plan").operation, "pay");
    let chain = read::<Cause>(b"\x30\x05\x3a\x07order/1\x40\x02").chain("pay", 9);
    assert_eq!((chain.offset, chain.version_in("order/1")), (5, 2));
    let receipt = read::<Receipt>(b"\x0a\x04\x08\x05\x10\x02\x11\x07\0\0\0\0\0\0\0");
    assert_eq!((receipt.event.offset, receipt.event.version, receipt.family), (5, 2, 7));
    let origin = read::<Blocker>(b"\x3a\x06\x08\x09\x12\x02no").origin.expect("an origin");
    assert_eq!((origin.at_ms, origin.code.as_deref()), (9, Some("no")));
    let noted = read::<SagaEvent>(b"\xa2\x01\x0d\x08\x02\x12\x02no\x18\x09\x22\x03ann");
    let note = noted.note.expect("a note");
    assert_eq!((note.failures, &*note.last_error, note.retried_ms), (2, "no", 9));
    assert_eq!(note.operator.as_deref(), Some("ann"));
    let linked = read::<Cause>(b"\x2a\x10\x0a\x0cpaid order/1\x10\x07");
    assert_eq!(linked.version_in("order/1", &["paid order/1".to_owned()]), 7);
}

#[test]
fn pauses_for_events_and_their_repairs_keep_their_meaning() {
    assert_eq!(RunStart::decode(&b"\x78\x01"[..]).map(|start| start.is_strict), Ok(true));
    assert!(read::<SagaEvent>(b"\xd8\x01\x01").checks_drops);
    assert_eq!(read::<Blocker>(b"\x81\x01\x07\0\0\0\0\0\0\0").request, Some(7));
    let note = read::<PauseNote>(b"\x0a\x05pay/1\x12\x07order/2");
    assert_eq!((&*note.saga, &*note.parent), ("pay/1", "order/2"));

    let event = EventCursor { offset: 5, version: 2 };
    let missed = MissedEvents::only(event);
    let blocker = read::<Blocker>(b"\x88\x01\x01\x92\x01\x06\x12\x04\x08\x05\x10\x02");
    assert!(blocker.is_by_event);
    assert_eq!(blocker.missed.as_deref(), Some(&MissedEvents { first: None, ..missed }));

    let changes: [(&[u8], _); 4] = [
        (b"\x82\x01\x00", SagaChange::StepSkipped(Skip { added: None })),
        (b"\x82\x01\x09\x09\x07\0\0\0\0\0\0\0", SagaChange::StepSkipped(Skip { added: Some(7) })),
        (
            b"\xe2\x01\x0c\x0a\x04\x08\x05\x10\x02\x12\x04\x08\x05\x10\x02",
            SagaChange::EventsAccepted(missed),
        ),
        (
            b"\xea\x01\x0c\x0a\x04\x08\x05\x10\x02\x12\x04\x08\x05\x10\x02",
            SagaChange::EventsSkipped(missed),
        ),
    ];
    for (stored, change) in changes {
        assert_eq!(read::<SagaEvent>(stored).change, Some(change));
    }

    let postponed = read::<Cause>(b"\x62\x07\x08\x05\x12\x01a\x18\x02");
    assert_eq!(postponed.postponement("a"), Some((5, 2)));
}

#[test]
fn failures_have_their_hints_in_a_field_or_else_in_their_text() {
    let with_field = b"\x1a\x02no\x22\x00\x32\x10\x0a\x0aoverloaded\x10\x07\x18\x02";
    let of_earlier_build =
        b"\x1a\x38overloaded: its rate limit is reached (retry after 7 ms)\x22\x00";
    for stored in [&with_field[..], of_earlier_build] {
        let hints = read::<Failures>(stored).hints();
        assert_eq!(hints.code, Some(FaultCode::Overloaded));
        assert_eq!(hints.wait(), Duration::from_millis(7));
        assert_eq!(hints.reason, Some(Reason::Queued));
    }
    let with_empty_field = read::<Failures>(b"\x1a\x0cstarting: no\x22\x00\x32\x00");
    assert_eq!(with_empty_field.hints(), RetryHints::default(), "its text is not read");
}

/// The expected id was computed with the SipHash of OpenSSL.
#[test]
fn a_stored_key_of_ids_keeps_its_ids_and_is_not_skipped() {
    let stored = b"\x72\x12\x09\x01\0\0\0\0\0\0\0\x11\x02\0\0\0\0\0\0\0";
    let start = RunStart::decode(&stored[..]).expect("it is decoded");
    let stream = StreamName::from_stored("order");
    let began = Timestamp::default();

    let info = SagaInfo { stream: stream.clone(), run: 3, began, context: Context::default() };
    let driver = Driver::new(info, async |saga: Saga| Err(saga.id::<Uuid>("fee").to_string()));
    let mut driver = driver.with_id_key(start.id_key.map(Into::into));
    let id = driver.poll().and_then(|end| end.as_ref().err());
    assert_eq!(id.expect("it has ended"), "54d2bc0e-8b06-8993-bd57-b6b1e3d42cd4");

    let event = SagaEvent::new(began, 0, SagaChange::Began(Box::new(start)));
    assert_eq!(event.to_event(&stream).payload[0], 7, "builds without the key read up to format 6");
}
