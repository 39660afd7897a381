//! `when_saga` passes a correct saga, and names the fault that shows a bug.

use std::collections::BTreeMap;

use catga::FaultCode;
use catga::prelude::*;
use catga_testkit::{SagaEnd, SagaTest, given};

use crate::failures::failure;
use crate::planted_bugs::*;

fn place(make: impl Fn() -> Checkout + Send + Sync + 'static) -> SagaTest<Checkout, Place> {
    given().event(moved(3)).principal("ann").when_saga(make, Place {})
}

fn backorder() -> SagaTest<Backorders, Backorder> {
    given().event(moved(1)).when_saga_with(|wiring| Backorders(wiring.projection()), Backorder {})
}

fn all_or_nothing(end: &SagaEnd<Checkout, Place>) {
    let (pieces, cents) = if end.answer().is_ok() { (1, 500) } else { (3, 0) };
    assert_eq!(end.state("cup"), Some(Stock(pieces)), "the stock");
    assert_eq!(end.service().held(), cents, "the money");
    if end.answer().is_ok() {
        end.events([moved(-2)]);
    }
}

fn code<R>(answer: &Answer<R, CheckoutError>) -> Option<FaultCode> {
    answer.as_ref().err()?.fault().map(Fault::code)
}

#[track_caller]
fn assert_fails(test: impl FnOnce(), parts: &[&str]) {
    let message = failure(test);
    assert!(parts.iter().all(|part| message.contains(part)), "{message}");
}

#[test]
fn a_correct_saga_passes_every_fault() {
    let mut codes = BTreeMap::new();
    place(Checkout::default)
        .with_rejection("charge", CheckoutError::Declined)
        .with_every_fault()
        .then_each(|end| {
            all_or_nothing(end);
            codes.insert(end.faults().to_owned(), (end.answer().is_ok(), code(end.answer())));
        });
    let (replied, rejected, cancelled) =
        ((true, None), (false, None), (false, Some(FaultCode::SagaCancelled)));
    for (faults, expected) in [
        ("without a fault", replied),
        ("when step `move` fails briefly", replied),
        ("when step `move` fails until it is given up", cancelled),
        ("when step `charge` fails until it is given up", (false, Some(FaultCode::SagaFailed))),
        ("when it crashes before effect 2 (last attempt: step `charge`)", replied),
        ("when it is cancelled after effect 1 (last attempt: step `move`)", cancelled),
        // The answer after the last step stands.
        ("when it is cancelled during step `charge`", replied),
        ("when it is cancelled at its first wait", replied),
        (
            "when step `charge` is rejected with `declined`, and then the compensation of step `charge` is repeated",
            rejected,
        ),
    ] {
        assert_eq!(codes.get(faults), Some(&expected), "{faults}: {codes:#?}");
    }
}

#[test]
fn each_bug_of_a_saga_is_found_with_its_fault() {
    for (bug, fault, finding) in [
        (Bug::NoRelease, "step `charge` is rejected", "the stock"),
        (Bug::IgnoresRejection, "step `charge` is rejected", "the money"),
        (Bug::NoIdempotencyKey, "step `charge` is repeated", "the money"),
        (Bug::AcceptsLateCharge, "step `charge` arrives after its compensation", "the money"),
        (Bug::RefundsTwice, "step `charge` takes effect and never answers", "the money"),
        (
            Bug::RejectsUnknownRefund,
            "step `charge` is rejected",
            "is stuck: the compensation `refund`",
        ),
        (
            Bug::NotDeterministic,
            "step `label/0`",
            "is paused: the function is not deterministic, since step `label/0` is recorded",
        ),
    ] {
        let test = || place(move || Checkout::with(bug));
        test().then_each(all_or_nothing);
        let test = test().with_rejection("charge", CheckoutError::Declined).with_every_fault();
        assert_fails(|| test.then_each(all_or_nothing), &[fault, finding]);
    }
}

#[test]
fn a_report_has_the_failed_runs_first_and_is_written_before_the_test_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("new/place.json");
    let test = |bug| {
        let test =
            place(move || Checkout::with(bug)).with_rejection("charge", CheckoutError::Declined);
        test.with_every_fault().report_to(&path)
    };
    let read = || -> serde_json::Value {
        serde_json::from_slice(&std::fs::read(&path).expect("it is written")).expect("JSON")
    };
    let parts = ["step `charge` is rejected", "is stuck", "runs fail; see", "place.json"];
    assert_fails(|| test(Bug::RejectsUnknownRefund).then_each(all_or_nothing), &parts);
    let report = read();
    let runs = report["runs"].as_array().expect("runs");
    let failed = runs.iter().take_while(|run| run["failure"].is_string()).count();
    assert!(failed > 1 && failed < runs.len(), "{report:#}");
    assert_eq!((&report["failed"], &report["total"]), (&failed.into(), &runs.len().into()));
    let fault = serde_json::json!([{
        "kind": "rejected", "step": "charge", "code": "declined",
        "occurrence": 0, "isCompensation": false, "effect": null,
    }]);
    assert_eq!((&runs[0]["faults"], &runs[0]["status"]["state"]), (&fault, &"stuck".into()));
    assert_eq!(runs[failed]["description"], "without a fault");
    assert_eq!(runs[failed]["status"]["steps"][1]["name"], "charge");

    place(Checkout::default).report_to(&path).then_each(all_or_nothing);
    assert_eq!((&read()["failed"], &read()["total"]), (&0.into(), &1.into()));
    let below_a_file = place(Checkout::default).report_to(path.join("report.json"));
    assert_fails(|| below_a_file.then_each(all_or_nothing), &["cannot write the report"]);
}

#[test]
fn a_report_has_at_most_200_runs() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let test = place(Checkout::default).report_to(file.path());
    let test = (0..200).fold(test, |test, _| test.with_rejection("move", CheckoutError::Declined));
    let mut count = 0;
    let last_fails = |_: &SagaEnd<Checkout, Place>| {
        count += 1;
        assert!(count <= 200, "the last run");
    };
    assert_fails(|| test.then_each(last_fails), &["1 of 201 runs fail"]);
    let report: serde_json::Value =
        serde_json::from_reader(std::io::BufReader::new(file)).expect("JSON");
    assert_eq!(report["runs"].as_array().map(Vec::len), Some(200));
    assert_eq!(report["runs"][0]["failure"], "the last run");
}

#[test]
fn a_saga_repeats_a_call_after_a_crash_before_its_effect_only() {
    let mut repeated = Vec::new();
    place(|| Checkout::with(Bug::NoIdempotencyKey)).with_every_fault().then_each(|end| {
        if end.faults().starts_with("when it crashes") && end.service().held() == 1000 {
            repeated.push(end.faults().to_owned());
        }
    });
    assert_eq!(repeated, ["when it crashes before effect 2 (last attempt: step `charge`)"]);
}

#[test]
fn a_saga_gets_later_events_views_and_other_services() {
    let test = backorder().service(|_| Checkout::default()).publish_after(HOUR, moved(4));
    let (mut replies, mut rejections) = (0, 0);
    test.with_rejection("move", CheckoutError::Declined).with_every_fault().then_each(|end| {
        if end.faults().ends_with("at its first wait")
            || end.faults().ends_with("during step `count`")
        {
            assert_eq!(code(end.answer()), Some(FaultCode::SagaCancelled));
        }
        replies += usize::from(end.answer() == &Ok(5));
        rejections += usize::from(end.answer() == &Err(CheckoutError::Declined.into()));
        assert_eq!(end.projection::<Pieces>().0, if end.answer().is_ok() { 3 } else { 5 });
    });
    assert!(replies > 10 && rejections == 1, "{replies} {rejections}");
}

#[test]
fn a_saga_without_an_end_fails_unless_it_is_cancelled() {
    assert_fails(
        || backorder().within(HOUR).then_each(|_| {}),
        &["has not ended after 3600s", r#"waits for ["moved"]"#],
    );
    backorder()
        .cancel_after(HOUR)
        .then_each(|end| assert_eq!(code(end.answer()), Some(FaultCode::SagaCancelled)));
}

#[test]
fn mistakes_in_the_test_of_a_saga_are_named() {
    let misspelt = place(Checkout::default).with_rejection("Charge ", CheckoutError::Declined);
    assert_fails(
        || misspelt.then_each(|_| {}),
        &[r#"cannot reject "Charge ""#, r#""charge", "move""#],
    );
    let alone = backorder().publish_after(HOUR, moved(4));
    assert_fails(|| alone.then_each(|_| {}), &["without a fault", "handles the command `place`"]);
    let other_events = || place(Checkout::default).then_each(|end| end.events([moved(7)]));
    assert_fails(other_events, &["event 1", "pieces"]);
}

#[test]
fn sends_are_compared_and_a_rejection_sends_nothing() {
    let send = |tx: &mut Tx, wait| {
        tx.send(Move { pieces: 1 }).after(wait).named("restock");
        tx.unsend("other");
    };
    let when = |answer: Answer<(), CheckoutError>| {
        given().when_calling(async |tx| {
            send(tx, HOUR);
            answer
        })
    };
    when(Ok(())).then_sends(|tx| send(tx, HOUR));
    when(Err(CheckoutError::Declined.into())).then_sends_nothing();
    assert_fails(|| drop(when(Ok(())).then_sends_nothing()), &["2. unsend other"]);
    let later = || drop(when(Ok(())).then_sends(|tx| send(tx, 2 * HOUR)));
    assert_fails(later, &["after 7200s", r#"`move` {"pieces":1} after 3600s, named restock"#]);
}
