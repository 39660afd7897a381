use bytes::Bytes;
use catga_vocabulary::{Offset, SessionId, payload_hash};

use super::{CompactionRequest, Fate, PlanReader, PlanWriter, Removal};
use crate::conformance::Random;
use crate::conformance::effects::{append, event};
use crate::storage::record::{Record, StreamLink};
use crate::tests::random_effects::random_effect;

fn random_record(random: &mut Random) -> Record {
    let mut effect = random_effect(random, SessionId(1));
    for _ in 0..random.below(40) {
        effect.records.extend(random_effect(random, SessionId(1)).records);
    }
    let links = vec![StreamLink::default(); effect.events.len()];
    Record::new(effect, links)
}

/// A removal that includes `earlier`.
fn later(earlier: &Removal, random: &mut Random) -> Removal {
    let mut later = earlier.clone();
    for fate in later.events.iter_mut().chain(&mut later.writes).chain([&mut later.answer]) {
        *fate = Fate::ALL[random.below(3)].max(*fate);
    }
    later
}

fn compacted(mut record: Record, removal: &Removal) -> Record {
    record.remove(Offset(9), removal);
    assert_eq!(Record::decode(record.clone().encode()).as_ref(), Some(&record));
    record
}

#[test]
fn any_compaction_plan_gives_the_same_record_from_each_generation() {
    catga_fuzz::target!(300, 64, |input: &[u8]| {
        if let Some(request) = CompactionRequest::decode(input) {
            assert_eq!(request.encode(), input);
        }
        let mut random = Random::new(payload_hash(input));
        let record = random_record(&mut random);
        let read = |plan: Bytes, has_writes: bool| {
            PlanReader::new(plan, has_writes).expect("a reader").next(&record)
        };
        compacted(record.clone(), &read(Bytes::copy_from_slice(input), false));
        let first = later(&read(Bytes::copy_from_slice(input), true), &mut random);
        let second = later(&first, &mut random);
        let mut plan = PlanWriter::new().expect("a writer");
        plan.push(&second).expect("written");
        assert_eq!(read(plan.finish().expect("a plan"), true), second);
        let stepwise = compacted(compacted(record.clone(), &first), &second);
        assert_eq!(stepwise, compacted(record.clone(), &second));
    });
}

#[test]
fn a_changed_compacted_record_is_rejected_or_can_be_compacted_again() {
    catga_fuzz::target!(1_000, 8, |input: &[u8]| {
        let mut random = Random::new(payload_hash(input));
        let record = random_record(&mut random);
        let writes = vec![Fate::Kept; record.original_writes()];
        let removal = later(&Removal { writes, ..Removal::default() }, &mut random);
        let mut bytes = compacted(record, &removal).encode().to_vec();
        for pair in input.windows(2) {
            let at = usize::from(pair[0]) % bytes.len().min(24);
            bytes[at] ^= 1 << (pair[1] % 8);
        }
        Record::single_link(&bytes);
        if let Some(mut record) = Record::decode(bytes.into()) {
            record.remove(Offset(9), &removal);
        }
    });
}

#[test]
fn a_plan_from_before_engine_version_6_has_a_bit_for_the_answer_and_each_event() {
    let mut effect = append(SessionId(1), 1, "s/1");
    effect.events.push(event("s/2", 2));
    let record = Record::new(effect, vec![StreamLink::default(); 2]);
    let mut plan = PlanReader::new(Bytes::from_static(&[0b010_101]), false).expect("a reader");
    let fates: Vec<_> = (0..2).flat_map(|_| Vec::from_iter(plan.next(&record).fates())).collect();
    assert_eq!(fates, [true, false, true, false, true, false].map(Fate::removed_if));
}
