//! Arbitrary bytes cause no panic and no allocation beyond their size.

use bytes::Bytes;
use catga_engine::{
    Applied, Directive, EVENT_CONDITIONS, Effect, Engine, Entry, Limits, MemoryState,
};
use catga_fuzz::{Choices, CountingAllocator, allocated};
use xxhash_rust::xxh3::xxh3_64;

use crate::support::{effect, event, keyed, opening, quiet_since, write};

const ITERATIONS: usize = 8_000;
const BYTES: usize = 1024;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn applied() -> Engine<MemoryState> {
    let mut engine = Engine::new(MemoryState::new(), Limits::default());
    // An entry of the first version stores its idempotency keys in another part of the checkpoint.
    let later = Entry { engine: 1, effects: vec![keyed(4, "first")], ..Entry::default() };
    for entry in [seed(), later] {
        engine.apply(&entry, &entry.encode(), &mut Applied::default()).expect("this version");
    }
    engine
}

/// An entry with all kinds of fields.
fn seed() -> Entry {
    let full = Effect {
        events: vec![event("x", &["y"])],
        records: vec![write("x", Some("value"))],
        conditions: vec![quiet_since(2, &["order.created"])],
        low_water: 4,
        kept: vec![2, 3],
        ..keyed(3, "k")
    };
    let directive = Some(Directive::RaiseEngine { to: EVENT_CONDITIONS });
    let effects = vec![opening("a", 1), Effect { directive, ..effect(1) }, full, effect(2)];
    Entry { engine: EVENT_CONDITIONS, effects, ..Entry::default() }
}

fn try_entry(bytes: Vec<u8>) {
    let bytes = Bytes::from(bytes);
    let (decoded, took) = allocated(|| Entry::decode(&bytes));
    assert!(took.total <= bytes.len() * 64 + 4096, "{took:?} for {} bytes", bytes.len());
    let Ok(entry) = decoded else { return };
    assert_eq!(Entry::decode(&entry.encode()).as_ref(), Ok(&entry));
    let (mut engine, mut out) = (applied(), Applied::default());
    if engine.apply(&entry, &bytes, &mut out).is_ok() {
        assert_eq!(out.verdicts.len(), entry.effects.len());
        let restored = Engine::restore(&engine.checkpoint(), Limits::default());
        assert_eq!(restored.expect("our own bytes").checkpoint(), engine.checkpoint());
    }
}

fn try_checkpoint(bytes: Vec<u8>) {
    let bytes = Bytes::from(bytes);
    let (restored, took) = allocated(|| Engine::restore(&bytes, Limits::default()));
    assert!(took.largest <= bytes.len() * 64 + 65536, "{took:?} for {} bytes", bytes.len());
    let Ok(mut engine) = restored else { return };
    let entry = seed();
    engine.apply(&entry, &entry.encode(), &mut Applied::default()).expect("this version");
}

#[test]
fn arbitrary_entries() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| try_entry(input.to_vec()));
}

#[test]
fn nearly_good_entries() {
    let good = seed().encode();
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut bytes = good.to_vec();
        Choices::new(input).change(&mut bytes);
        try_entry(bytes);
    });
}

#[test]
fn arbitrary_checkpoints() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| try_checkpoint(input.to_vec()));
}

#[test]
fn nearly_good_checkpoints() {
    let good = applied().checkpoint();
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut bytes = good[..good.len() - 8].to_vec();
        Choices::new(input).change(&mut bytes);
        let checksum = xxh3_64(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        try_checkpoint(bytes);
    });
}
