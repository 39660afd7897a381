//! One test for each rule of the engine.

mod last_events;
mod sessions;

use catga_engine::{
    ApplyError, Directive, Effect, Engine, Entry, HIGHEST_ENGINE_VERSION, Limits, Lookup,
    MemoryState, RecordedAnswer, State,
};
use catga_vocabulary::{Condition, Offset, SessionId};

use crate::support::{
    Bench, EXPIRED, MISMATCH, VERSION, attempt, conflict, counted, duplicate, effect, event, id,
    key, keyed, of, opening, stream, tag, under, wall, write,
};

fn small() -> Limits {
    Limits { key_retention_ms: 100, kept_retention_ms: 100, kept: 2 }
}

fn known(offset: u64) -> Lookup {
    Lookup::Known { offset: Offset(offset) }
}

/// Looks up the sequences 1, 2, … of session 1.
fn lookups(bench: &Bench, sequences: u64) -> Vec<Lookup> {
    let sequences = 1..=sequences;
    sequences.map(|sequence| bench.engine.lookup(id(1, sequence), None, 0)).collect()
}

#[test]
fn offsets_have_no_gaps() {
    let mut bench = Bench::open(small());
    let absent = Condition::RecordAt { key: stream("x"), offset: Some(Offset(9)) };
    let rejected = Effect { answer: RecordedAnswer::Rejection("no".into()), ..effect(2) };
    let verdicts = bench.all(vec![effect(1), effect(1), under(3, absent), of(9, 1), rejected]);
    assert_eq!(verdicts, [counted(2), duplicate(2), conflict(0, 0), EXPIRED, counted(3)]);
    assert_eq!(bench.engine.offset(), Offset(3));
}

#[test]
fn a_conflict_records_neither_id_nor_key() {
    let mut bench = Bench::open(small());
    let absent = Condition::StreamAbsent { stream: stream("x") };
    let created = Effect { events: vec![event("x", &[])], ..effect(1) };
    assert_eq!(bench.one(created), counted(2));
    let late = Effect {
        conditions: vec![absent],
        low_water: 9,
        events: vec![event("x", &["y"])],
        records: vec![write("x", Some("1"))],
        ..keyed(2, "k")
    };
    assert_eq!(bench.one(late), conflict(0, 2));
    assert_eq!(bench.engine.lookup(id(1, 2), Some(&key("k")), 0), Lookup::New);
    assert_eq!(bench.engine.state().get_stream(&stream("x")).map(|head| head.version), Some(1));
    assert_eq!(bench.engine.state().get_record(&stream("x")), None);
    assert_eq!(bench.engine.state().get_tag(&tag("y")), None);
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.low_water), Some(0));
    assert_eq!(bench.one(keyed(2, "k")), counted(3));
}

#[test]
fn duplicates_are_detected_before_conditions_are_checked() {
    let mut bench = Bench::open(small());
    let create = Effect {
        conditions: vec![Condition::StreamAbsent { stream: stream("x") }],
        events: vec![event("x", &[])],
        ..effect(1)
    };
    let other = Effect { payload_hash: 1, ..create.clone() };
    let verdicts = bench.all(vec![create.clone(), create.clone(), other]);
    assert_eq!(verdicts, [counted(2), duplicate(2), MISMATCH]);
    assert_eq!(bench.engine.lookup(create.id, None, 0), known(2));
    assert_eq!(bench.engine.lookup(create.id, None, 1), Lookup::PayloadMismatch);
}

#[test]
fn a_key_is_an_alias_of_its_message_id() {
    let mut bench = Bench::open(small());
    let other = Effect { payload_hash: 1, ..keyed(3, "k") };
    let verdicts = bench.all(vec![keyed(1, "k"), keyed(2, "k"), other, keyed(2, "l")]);
    assert_eq!(verdicts, [counted(2), duplicate(2), MISMATCH, counted(3)]);
    assert_eq!(bench.engine.alias(&key("k")), Some(id(1, 1)));
    let scoped = catga_engine::IdempotencyKey { scope: "someone else".to_owned(), ..key("k") };
    assert_eq!(bench.engine.lookup(id(1, 9), Some(&scoped), 0), Lookup::New);
}

#[test]
fn the_id_takes_precedence_over_the_key() {
    let mut bench = Bench::open(small());
    bench.all(vec![keyed(1, "k"), effect(2)]);
    // The id is recorded, so the key does not matter.
    assert_eq!(bench.one(keyed(2, "k")), duplicate(3));
    assert_eq!(bench.one(Effect { payload_hash: 1, ..keyed(2, "l") }), MISMATCH);
}

#[test]
fn a_key_outlives_the_session_of_its_id() {
    let mut bench = Bench::open(small());
    bench.all(vec![keyed(1, "k"), Effect { low_water: 2, ..effect(2) }]);
    assert_eq!(bench.engine.lookup(id(1, 1), None, 0), Lookup::Expired);
    assert_eq!(bench.engine.lookup(id(1, 1), Some(&key("k")), 0), known(2));
    assert_eq!(bench.one(opening("a", 2)), counted(4));
    assert_eq!(bench.one(keyed(1, "k")), duplicate(2));
    assert_eq!(bench.one(Effect { payload_hash: 1, ..keyed(1, "k") }), MISMATCH);
}

#[test]
fn keys_expire_after_their_retention_time() {
    let mut bench = Bench::open(small());
    bench.one(keyed(1, "k"));
    bench.pass(60);
    let verdicts = bench.all(vec![keyed(2, "l"), keyed(3, "k"), effect(4)]);
    assert_eq!(verdicts, [counted(3), duplicate(2), counted(4)]);
    bench.pass(39);
    assert_eq!(bench.engine.lookup(id(1, 9), Some(&key("k")), 0), known(2));
    bench.pass(1);
    assert_eq!(bench.engine.lookup(id(1, 9), Some(&key("k")), 0), Lookup::New);
    assert_eq!(bench.engine.lookup(id(1, 9), Some(&key("l")), 0), known(3));
}

#[test]
fn there_is_room_for_a_key_below_the_limit_or_if_one_has_expired() {
    let mut bench = Bench::open(small());
    bench.one(keyed(1, "k"));
    bench.pass(60);
    bench.one(keyed(2, "l"));
    let have_room = |bench: &Bench, most, ahead_ms| bench.engine.keys(ahead_ms).have_room(most);
    assert!(have_room(&bench, 3, 0) && !have_room(&bench, 2, 39));
    let keys = bench.engine.keys(10);
    assert_eq!((keys.current(), keys.next_expiry_ms), (2, 30), "the oldest was used 70 ms before");
    let keys = bench.engine.keys(40);
    assert_eq!((keys.count, keys.current(), keys.next_expiry_ms), (2, 1, 0));
    // The engine has no limit of its own.
    assert!(have_room(&bench, 1, 40));
    bench.pass(40);
    assert!(!have_room(&bench, 1, 0), "the oldest is gone, and one is left");
}

#[test]
fn an_expired_key_can_be_used_again() {
    let mut bench = Bench::open(small());
    bench.one(keyed(1, "k"));
    bench.pass(100);
    assert_eq!(bench.one(keyed(2, "k")), counted(3));
    bench.pass(99);
    assert_eq!(bench.one(keyed(3, "k")), duplicate(3));
}

#[test]
fn all_expired_keys_are_ignored_before_they_are_removed() {
    let limits = small();
    let mut bench = Bench::open(limits);
    let name = |sequence: u64| format!("k{sequence}");
    bench.all((1..=1000).map(|sequence| keyed(sequence, &name(sequence))).collect());
    // More than one entry purges, so the youngest are used again before they are purged.
    bench.pass(100);
    let again: Vec<_> = (1..=1000).rev().map(|it| keyed(3000 - it, &name(it))).collect();
    assert!(bench.all(again).iter().zip(1002..).all(|(verdict, at)| *verdict == counted(at)));
    assert_eq!(bench.engine.keys(0).count, 1000, "each counts once, though it stands there twice");
    for it in 1..=1000 {
        let found = bench.engine.lookup(id(1, 9999), Some(&key(&name(it))), 0);
        assert_eq!(found, known(2002 - it), "{it}");
    }
    let restored = Engine::restore(&bench.engine.checkpoint(), limits).expect("our own bytes");
    assert_eq!(restored.checkpoint(), bench.engine.checkpoint());
}

#[test]
fn a_failed_condition_reports_the_conflicting_effect() {
    let mut bench = Bench::open(small());
    let written = Effect {
        events: vec![event("x", &["t"]), event("x", &[])],
        records: vec![write("r", Some("1"))],
        ..effect(1)
    };
    assert_eq!(bench.one(written.clone()), counted(2));
    assert_eq!(bench.out.versions, [1, 2]);
    let at = |name, version| Condition::StreamAt { stream: stream(name), version };
    let absent = |name| Condition::StreamAbsent { stream: stream(name) };
    let record = |name, offset: Option<u64>| {
        let offset = offset.map(Offset);
        Condition::RecordAt { key: stream(name), offset }
    };
    let quiet = |name, after| Condition::TagQuiet { tag: tag(name), after: Offset(after) };
    let by = |name, attempt| Condition::WrittenBy { stream: stream(name), attempt };
    for holds in [
        at("x", 2),
        at("none", 0),
        absent("none"),
        record("r", Some(2)),
        record("none", None),
        quiet("t", 2),
        quiet("t", 3),
        quiet("none", 0),
        by("x", written.attempt),
    ] {
        let sequence = bench.engine.offset().0;
        let offset = counted(sequence + 1);
        assert_eq!(bench.one(under(sequence, holds.clone())), offset, "{holds:?}");
    }
    for (fails, at) in [
        (at("x", 1), 2),
        (at("x", 3), 2),
        (at("none", 1), 0),
        (absent("x"), 2),
        (record("r", None), 2),
        (record("r", Some(1)), 2),
        (record("none", Some(2)), 0),
        (quiet("t", 1), 2),
        (by("x", attempt(id(1, 1), 2)), 2),
        (by("x", attempt(id(1, 2), 1)), 2),
        (by("none", attempt(id(1, 1), 1)), 0),
    ] {
        assert_eq!(bench.one(under(99, fails.clone())), conflict(0, at), "{fails:?}");
        // The first failed condition is reported.
        let both = Effect { conditions: vec![absent("none"), fails, absent("x")], ..effect(99) };
        assert_eq!(bench.one(both), conflict(1, at));
    }
}

#[test]
fn a_record_has_the_offset_of_its_last_write() {
    let mut bench = Bench::open(small());
    let records = vec![write("r", Some("1")), write("r", Some("2"))];
    bench.one(Effect { records, ..effect(1) });
    let head = bench.engine.state().get_record(&stream("r")).expect("it was written");
    assert_eq!((head.offset, &*head.value), (Offset(2), &b"2"[..]));
    bench.one(Effect { records: vec![write("r", None)], ..effect(2) });
    assert_eq!(bench.engine.state().get_record(&stream("r")), None);
}

#[test]
fn journal_time_accumulates_and_wall_time_never_decreases() {
    let mut bench = Bench::new(small());
    for (elapsed_ms, at) in [(5, 70), (7, 60), (u64::MAX, 80)] {
        bench.entry(&Entry { elapsed_ms, wall: wall(at), ..Entry::default() });
        assert_eq!(bench.engine.wall(), wall(at.max(70)));
    }
    assert_eq!(bench.engine.time_ms(), u64::MAX);
}

#[test]
fn an_entry_of_a_newer_engine_changes_nothing() {
    let mut bench = Bench::open(small());
    let before = bench.engine.checkpoint();
    let effects = vec![effect(1)];
    let entry = Entry { engine: HIGHEST_ENGINE_VERSION + 1, elapsed_ms: 5, wall: wall(5), effects };
    let rejected = bench.engine.apply(&entry, &entry.encode(), &mut bench.out);
    assert_eq!(rejected, Err(ApplyError::NewerEngine { entry: HIGHEST_ENGINE_VERSION + 1 }));
    assert!(bench.out.verdicts.is_empty());
    assert_eq!(bench.engine.checkpoint(), before);
}

#[test]
fn an_entry_must_have_the_version_that_it_activates() {
    let mut bench = Bench::open(small());
    let raise = |sequence, to| Effect {
        directive: Some(Directive::RaiseEngine { to }),
        ..effect(sequence)
    };
    let verdicts = bench.all(vec![raise(1, HIGHEST_ENGINE_VERSION + 1), raise(1, 1), raise(2, 0)]);
    assert_eq!(verdicts, [VERSION, counted(2), counted(3)]);
    assert_eq!(bench.engine.version(), 1);
    let older = Entry { engine: 0, effects: vec![raise(3, 1)], ..Entry::default() };
    assert_eq!(bench.entry(&older), [VERSION]);
}

#[test]
fn each_offset_has_one_hash() {
    let mut bench = Bench::open(small());
    let mut out = catga_engine::Applied::default();
    let entry = Entry {
        effects: vec![Effect { events: vec![event("x", &[])], ..effect(1) }],
        ..Entry::default()
    };
    bench.engine.apply(&entry, b"first", &mut out).expect("this version");
    let once = (bench.engine.offset(), bench.engine.hash());
    // A duplicate does not change the hash.
    bench.engine.apply(&entry, b"second", &mut out).expect("this version");
    assert!(
        matches!(out.verdicts[..], [catga_engine::Verdict::Duplicate { .. }]),
        "{:?}",
        out.verdicts
    );
    assert_eq!((bench.engine.offset(), bench.engine.hash()), once);
    let other = Entry { effects: vec![effect(2)], ..Entry::default() };
    bench.engine.apply(&other, b"third", &mut out).expect("this version");
    assert_ne!(bench.engine.hash(), once.1);
}

#[test]
fn the_hash_covers_the_results_of_an_entry() {
    // Both apply the same bytes, but only one has the stream already.
    let entry = Entry {
        effects: vec![Effect { events: vec![event("x", &[])], ..effect(2) }],
        ..Entry::default()
    };
    let hash = |first: Effect| {
        let mut bench = Bench::open(small());
        let mut out = catga_engine::Applied::default();
        let first = Entry { effects: vec![first], ..Entry::default() };
        bench.engine.apply(&first, b"the same", &mut out).expect("this version");
        let before = bench.engine.hash();
        bench.engine.apply(&entry, b"the same", &mut out).expect("this version");
        (before, bench.engine.hash())
    };
    let other = Effect { events: vec![event("y", &[])], ..effect(1) };
    let same = Effect { events: vec![event("x", &[])], ..effect(1) };
    let (left, right) = (hash(other), hash(same));
    assert_eq!(left.0, right.0);
    assert_ne!(left.1, right.1);
    let empty = Engine::new(MemoryState::new(), small());
    assert_eq!(empty.hash(), 0);
}
