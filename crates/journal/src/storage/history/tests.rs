use catga_engine::Directive;
use catga_vocabulary::{SessionId, TraceContext};

use super::*;
use crate::Filter;
use crate::conformance::Random;
use crate::storage::summaries::Summarized;
use crate::tests::random_effects::random_effect;

/// Sizes on both sides of each size at which a length needs another byte, or a record another buffer.
fn random_bytes(random: &mut Random) -> Bytes {
    let bound = [1, 200, 200, 5000, 20_000][random.below(5)];
    let first = random.next() as u8;
    (0..random.below(bound)).map(|number| first.wrapping_add(number as u8)).collect()
}

fn effect_with_all_fields(random: &mut Random) -> Effect {
    let mut effect = random_effect(random, SessionId(1));
    effect.at = Timestamp::from_millis(random.next() >> 24);
    effect.low_water = random.below(3) as u64;
    effect.kept = vec![7; random.below(2)];
    effect.key_retention_ms = random.below(3) as u64;
    effect.attempt.message.sequence += random.below(2) as u64;
    if random.below(4) == 0 {
        effect.directive = Some(Directive::RaiseEngine { to: 2 });
        effect.metadata.trace = Some(TraceContext { trace_id: 1 << 70, span_id: 2, flags: 1 });
    }
    if let RecordedAnswer::Reply(answer) | RecordedAnswer::Rejection(answer) = &mut effect.answer {
        *answer = random_bytes(random);
    }
    for event in &mut effect.events {
        event.payload = random_bytes(random);
    }
    effect
}

/// The record as all releases have stored it.
fn stored_record(effect: Effect, links: Vec<StreamLink>, expires_ms: Option<u64>) -> Record {
    let Effect { id, attempt, at, answer, digest, metadata, records, events, .. } = effect;
    let recorded =
        Effect { id, attempt, at, answer, digest, metadata, records, events, ..Effect::default() };
    let mut record = Record::new(recorded, links);
    if let Some((key, expires_ms)) = effect.key.zip(expires_ms) {
        record.effect.key = Some(key);
        record.effect.payload_hash = effect.payload_hash;
        record.key_expires_ms = expires_ms;
    }
    record
}

#[test]
fn records_have_the_bytes_of_all_releases_and_reads_agree_with_them() {
    let mut random = Random::new(1);
    let mut history = History::new(7, Offset(10));
    let mut expected = Vec::new();
    for _ in 0..600 {
        let effect = effect_with_all_fields(&mut random);
        let versions: Vec<_> = effect.events.iter().map(|_| random.next()).collect();
        let previous: Vec<_> = effect.events.iter().map(|_| Offset(random.next())).collect();
        let expires_ms = (random.below(3) > 0).then(|| random.next());
        let link = |(&version, &previous): (&u64, &Offset)| StreamLink { version, previous };
        let links = versions.iter().zip(&previous).map(link).collect();
        expected.push(stored_record(effect.clone(), links, expires_ms));
        history.push(effect, &versions, &previous, expires_ms);
    }

    assert_eq!(history.records().count(), expected.len());
    for ((record, bytes), offset) in expected.into_iter().zip(history.records()).zip(11..) {
        let offset = Offset(offset);
        assert_eq!(bytes, record.clone().encode(), "at {offset}");
        assert_eq!(history.outcome(offset), Some(record.outcome()));
        assert_eq!(history.writes(offset), record.effect.records);

        let summarized = history.summarized(offset).expect("it is in the history");
        assert_eq!(*summarized.whole(), record.effect);
        assert_eq!(summarized.event_count(), record.effect.events.len());
        for (index, event) in record.effect.events.iter().enumerate() {
            assert_eq!(summarized.event_name(index), &*event.name);
            let mut tags = Vec::new();
            summarized.visit_tags(index, &mut |tag| tags.push(Tag::from_stored(tag)));
            assert_eq!(tags, event.tags);
        }

        let mut events = history.page(Offset(offset.0 - 1), &Filter::All, 1).events;
        events.retain(|event| event.meta.position.offset == offset);
        let position = Position { incarnation: 7, partition: 0, offset };
        assert_eq!(events, record.events(position).collect::<Vec<_>>());
    }
}
