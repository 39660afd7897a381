//! The rules for sessions and for the message ids that they remember.

use super::*;

#[test]
fn opening_a_session_closes_the_previous_one_of_the_node() {
    let mut bench = Bench::new(small());
    let verdicts = bench.all(vec![opening("a", 7), of(1, 1), opening("b", 7), of(3, 1)]);
    assert_eq!(verdicts, [counted(1), counted(2), counted(3), counted(4)]);
    let verdicts = bench.all(vec![opening("a", 8), of(1, 1), of(1, 2), of(5, 1), of(3, 2)]);
    assert_eq!(verdicts, [counted(5), EXPIRED, EXPIRED, counted(6), counted(7)]);
    assert_eq!(bench.engine.session(SessionId(1)), None);
    let session = bench.engine.session(SessionId(5)).expect("it is open");
    assert_eq!((&*session.node, session.low_water, session.ids, session.kept), ("a", 0, 1, 0));
}

#[test]
fn a_late_retry_of_an_older_start_is_a_duplicate() {
    let mut bench = Bench::new(small());
    let verdicts = bench.all(vec![opening("a", 7), opening("a", 7), opening("b", 7)]);
    assert_eq!(verdicts, [counted(1), duplicate(1), counted(2)]);
    let verdicts = bench.all(vec![opening("a", 8), opening("a", 7), of(3, 1)]);
    assert_eq!(verdicts, [counted(3), duplicate(1), counted(4)]);
    assert_eq!(bench.engine.opened("a", 7), Some(Offset(1)));
    assert_eq!(bench.engine.lookup(id(0, 7), None, 0), Lookup::New);
}

#[test]
fn the_last_64_starts_of_a_node_are_remembered() {
    let mut bench = Bench::new(small());
    bench.all((1..=65).map(|nonce| opening("a", nonce)).collect());
    assert_eq!(bench.one(opening("a", 2)), duplicate(2));
    assert_eq!(bench.one(opening("a", 1)), counted(66));
}

#[test]
fn only_directives_that_open_a_session_use_session_zero() {
    let mut bench = Bench::open(small());
    let misnumbered = Effect { id: id(0, 3), ..opening("b", 2) };
    let in_session = Effect { id: id(1, 2), ..opening("b", 2) };
    let verdicts = bench.all(vec![of(0, 1), misnumbered, in_session, opening("b", 2)]);
    assert_eq!(verdicts, [EXPIRED, EXPIRED, EXPIRED, counted(2)]);
}

#[test]
fn ids_below_the_low_water_mark_are_forgotten() {
    let mut bench = Bench::open(small());
    bench.all(vec![effect(1), effect(3), Effect { low_water: 4, ..effect(5) }]);
    use Lookup::{Expired, New};
    assert_eq!(lookups(&bench, 5), [Expired, Expired, Expired, New, known(4)]);
    let verdicts = bench.all(vec![effect(2), Effect { low_water: 2, ..effect(4) }]);
    assert_eq!(verdicts, [EXPIRED, counted(5)]);
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.low_water), Some(4));
    // The mark may pass its own effect.
    assert_eq!(bench.one(Effect { low_water: 9, ..effect(6) }), counted(6));
    assert_eq!(bench.engine.lookup(id(1, 6), None, 0), Expired);
}

#[test]
fn kept_ids_expire_after_their_retention_time() {
    let mut bench = Bench::open(small());
    let settle = Effect { low_water: 4, kept: vec![2, 1, 2, 9], ..effect(4) };
    bench.all(vec![effect(1), effect(3), settle]);
    use Lookup::{Expired, New};
    assert_eq!(lookups(&bench, 4), [known(2), New, Expired, known(4)]);
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.kept), Some(2));
    // A kept id that is not recorded can be recorded once.
    let other = Effect { payload_hash: 1, ..effect(1) };
    let verdicts = bench.all(vec![effect(1), effect(2), effect(2), other]);
    assert_eq!(verdicts, [duplicate(2), counted(5), duplicate(5), MISMATCH]);
    bench.pass(99);
    assert_eq!(lookups(&bench, 3), [known(2), known(5), Expired]);
    bench.pass(1);
    assert_eq!(lookups(&bench, 3), [Expired, Expired, Expired]);
    assert_eq!(bench.one(effect(2)), EXPIRED);
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.kept), Some(0));
}

#[test]
fn forgotten_ids_never_come_back() {
    let mut bench = Bench::open(small());
    bench.one(Effect { low_water: 5, ..effect(5) });
    bench.one(Effect { low_water: 7, kept: vec![1, 2], ..effect(6) });
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.kept), Some(0));
    assert_eq!(bench.one(effect(2)), EXPIRED);
}

#[test]
fn the_mark_stops_at_the_first_kept_id_beyond_the_limit() {
    let mut bench = Bench::open(small());
    bench.one(Effect { low_water: 9, kept: vec![7, 2, 5, 3], ..effect(5) });
    let session = bench.engine.session(SessionId(1)).expect("it is open");
    assert_eq!((session.low_water, session.kept, session.ids), (5, 2, 1));
    // It rises further once there is room.
    bench.pass(100);
    bench.one(Effect { low_water: 9, kept: vec![5, 7], ..effect(9) });
    let session = bench.engine.session(SessionId(1)).expect("it is open");
    assert_eq!((session.low_water, session.kept, session.ids), (9, 2, 1));
    assert_eq!(bench.one(effect(5)), duplicate(2));
}

#[test]
fn without_a_retention_time_the_mark_does_not_stop() {
    let mut bench = Bench::open(Limits { kept_retention_ms: 0, kept: 0, ..small() });
    bench.one(Effect { low_water: 9, kept: vec![2], ..effect(5) });
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.low_water), Some(9));
}

#[test]
fn ids_that_arrive_out_of_order_are_found() {
    let mut bench = Bench::open(small());
    let order = [5, 1, 3, 9, 2, 4];
    bench.all(order.into_iter().map(effect).collect());
    let again = bench.all(order.into_iter().map(effect).collect()).to_vec();
    assert_eq!(again, (2..8).map(duplicate).collect::<Vec<_>>());
    assert_eq!(bench.one(effect(6)), counted(8));
}

#[test]
fn a_node_can_open_a_session_after_its_old_one_was_closed() {
    let mut bench = Bench::open(small());
    bench.one(opening("b", 7));
    bench.one(effect(1));
    let close = |session, sequence, node: &str| Effect {
        directive: Some(Directive::CloseSession { node: node.to_owned() }),
        ..of(session, sequence)
    };
    assert_eq!(bench.one(close(2, 1, "a")), VERSION, "not by the first rules");
    let second = |effects| Entry { engine: 2, effects, ..Entry::default() };
    let verdicts = bench.entry(&second(vec![close(2, 1, "a"), effect(1), effect(2)]));
    assert_eq!(verdicts, [counted(4), EXPIRED, EXPIRED]);
    assert_eq!(bench.engine.session(SessionId(1)), None);
    assert_eq!(bench.engine.nodes().map(|node| &**node).collect::<Vec<_>>(), ["b"]);
    // Closing a missing session does nothing, and the starts are forgotten.
    let verdicts = bench.entry(&second(vec![close(2, 2, "a"), opening("a", 1), of(6, 1)]));
    assert_eq!(verdicts, [counted(5), counted(6), counted(7)]);
    let restored = Engine::restore(&bench.engine.checkpoint(), small()).expect("our own bytes");
    assert_eq!(restored.session(SessionId(6)), bench.engine.session(SessionId(6)));
}

#[test]
fn a_kept_id_counts_once_after_thousands_of_ids_below_the_newest() {
    let mut bench = Bench::open(small());
    bench.one(effect(1_000_000));
    for sequence in 1..=2047_u64 {
        bench.one(Effect { low_water: sequence.saturating_sub(10), ..effect(sequence) });
    }
    bench.one(Effect { low_water: 2045, kept: vec![2040], ..effect(2048) });
    assert_eq!(bench.one(effect(2040)), duplicate(2042));
    assert_eq!(bench.engine.session(SessionId(1)).map(|session| session.ids), Some(5));
}

#[test]
fn a_checkpoint_with_ids_below_the_mark_is_restored_without_them() {
    let mut bench = Bench::open(small());
    bench.all(vec![Effect { low_water: 7000, ..effect(7001) }, effect(7002), effect(7005)]);
    let mut bytes = bench.engine.checkpoint().to_vec();
    bytes.truncate(bytes.len() - 8);
    let mark = bytes.windows(8).position(|it| it == 7000_u64.to_le_bytes()).expect("the mark");
    bytes[mark..mark + 8].copy_from_slice(&7003_u64.to_le_bytes());
    bytes.extend(xxhash_rust::xxh3::xxh3_64(&bytes).to_le_bytes());
    let engine = Engine::restore(&bytes.into(), small()).expect("it is restored");
    assert_eq!(engine.session(SessionId(1)).map(|session| session.ids), Some(1));
    assert_eq!(engine.lookup(id(1, 7005), None, 0), known(4));
}
