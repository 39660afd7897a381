use catga_fuzz::{Choices, CountingAllocator, allocated};
use catga_operator_api::monitoring::Metric;
use catga_vocabulary::payload_hash;

use super::metric::Key;
use super::reading::Reading;
use super::saved::Saved;
use super::{NodeSeries, SeriesQuery, Split, merge};
use crate::metrics_text::samples;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const ITERATIONS: usize = 300;
const BYTES: usize = 256;

fn saved(choices: &mut Choices<'_>) -> Saved {
    let mut saved = Saved::default();
    for _ in 0..choices.below(4) {
        let metric = *choices.one_of(&[Metric::Commands, Metric::Lag]);
        let key = Key { metric, subject: Some(choices.text(9)), part: None };
        saved.store.record(choices.number(), 10.0, vec![(key, f32::from(choices.byte()))]);
    }
    saved
}

fn query(choices: &mut Choices<'_>) -> SeriesQuery {
    let query = SeriesQuery::new(choices.number() as u32, choices.number() as u32);
    query.select(Metric::Commands, Split::Subject).select(Metric::Lag, Split::None).with_changes()
}

#[test]
fn saved_series_are_read_back_or_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let written = saved(&mut choices).encode("node1");
        assert_eq!(
            Saved::decode(&written, "node1").expect("it is intact").encode("node1"),
            written
        );

        let mut bytes = written.clone();
        choices.change(&mut bytes);
        let is_corrected = choices.flip() && bytes.len() >= 16;
        if is_corrected {
            let checksum = payload_hash(&bytes[16..]);
            bytes[8..16].copy_from_slice(&checksum.to_le_bytes());
        }
        let (read, took) = allocated(|| Saved::decode(&bytes, "node1"));
        assert!(took.largest <= 64 * bytes.len() + 4096, "{took:?} of {} bytes", bytes.len());
        match read {
            Ok(mut saved) => {
                assert!(is_corrected || bytes == written, "a changed file was accepted");
                saved.store.record(choices.number(), 10.0, Vec::new());
                saved.store.select(&query(&mut choices), choices.number());
            }
            Err(why) => assert!(!why.is_empty()),
        }
    });
}

#[test]
fn any_answer_of_a_member_gives_series_of_one_length() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (query, now_ms) = (query(&mut choices), choices.number() >> 1);
        let answer =
            NodeSeries::new(&saved(&mut choices).store, &[], &query, choices.number() >> 1);
        let mut json = serde_json::to_vec(&answer).expect("it can be written");
        choices.change(&mut json);
        let Ok(answer) = serde_json::from_slice::<NodeSeries>(&json) else { return };
        let answers = vec![(catga_vocabulary::NodeName::new("node1"), Ok(answer))];
        let merged = merge(&query, now_ms..=now_ms, answers);
        assert!(merged.seconds.len() <= SeriesQuery::POINTS_MAX as usize);
        assert!(merged.series.iter().all(|line| line.values.len() == merged.seconds.len()));
    });
}

#[test]
fn labels_of_metrics_are_read_back() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let parts = ["\\", "\"", "\n", "n", ",", "=\"", "} 1", "付"];
        let label: String = (0..choices.below(9)).map(|_| *choices.one_of(&parts)).collect();
        let escaped = label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let text = format!("catga_commands_total{{message=\"{escaped}\",outcome=\"done\"}} 7\n");
        let sample = samples(&text).next().expect("it has one");
        assert_eq!((sample.name, sample.value), ("commands_total", 7.0));
        assert_eq!((&*sample.label("message"), &*sample.label("outcome")), (&*label, "done"));

        let mut bytes = text.into_bytes();
        choices.change(&mut bytes);
        Reading::of("node1", &String::from_utf8_lossy(&bytes));
    });
}
