//! The values of all series at one moment.

use std::collections::BTreeMap;

use catga_operator_api::monitoring::{Metric, NodeReport};

use super::metric::Key;
use crate::answers::clip;
use crate::metrics_text::{Sample, samples};
use crate::nodes::report::SAGA_STATES;

/// The upper bound of the first latency bucket, in seconds. Each further one doubles it.
const FIRST_BUCKET: f64 = 50e-6;

/// The bucket without an upper bound.
const LAST_BUCKET: f64 = 19.0;

const LABEL_BYTES_MAX: usize = 200;

/// The levels, and the counts since the start of the node.
#[derive(Debug, Default)]
pub(crate) struct Reading(BTreeMap<Key, f64>);

impl Reading {
    /// Reads the metrics `text` of `node`.
    pub(crate) fn of(node: &str, text: &str) -> Self {
        let mut reading = Self::default();
        let mut below = 0.0;
        for sample in samples(text) {
            let (metric, subject) = match sample.name {
                "command_duration_seconds_bucket" => (Metric::Latency, sample.label("message")),
                "plain_call_duration_seconds_bucket" => {
                    (Metric::PlainLatency, sample.label("message"))
                }
                "http_request_duration_seconds_bucket" => {
                    (Metric::RequestLatency, route(&sample).into())
                }
                _ => {
                    reading.add_sample(node, &sample);
                    continue;
                }
            };
            let bound = sample.label("le").parse().unwrap_or(f64::INFINITY);
            let bucket = (bound / FIRST_BUCKET).log2().round().clamp(0.0, LAST_BUCKET) as u8;
            // The text has the buckets of a message in order, and each includes those below it.
            let count = sample.value - if bucket == 0 { 0.0 } else { below };
            below = sample.value;
            reading.add(metric, &subject, &bucket.to_string(), count);
        }
        reading
    }

    fn add_sample(&mut self, node: &str, sample: &Sample<'_>) {
        let mut add = |metric, subject, part| {
            self.add(metric, &sample.label(subject), &sample.label(part), sample.value);
        };
        let outcome = || sample.label("outcome");
        match sample.name {
            "commands_total" => {
                add(Metric::Commands, "message", "");
                match &*outcome() {
                    "refused" => add(Metric::Rejections, "message", ""),
                    "failed" => add(Metric::Faults, "message", ""),
                    _ => {}
                }
            }
            "command_reruns_total" => add(Metric::Reruns, "message", ""),
            "command_duration_seconds_sum" => add(Metric::Time, "message", ""),
            "command_stage_seconds_total" => add(Metric::Stage, "message", "stage"),
            "plain_call_duration_seconds_count" => add(Metric::PlainCalls, "message", ""),
            "plain_call_duration_seconds_sum" => add(Metric::PlainTime, "message", ""),
            "plain_call_faults_total" => add(Metric::PlainFaults, "message", ""),
            "outside_attempts_total" | "outside_rejected_total" => {
                add(Metric::DependencyCalls, "name", "");
                if outcome() != "ok" {
                    add(Metric::DependencyFaults, "name", "");
                }
            }
            "outside_waiting" => add(Metric::DependencyWaiting, "name", ""),
            "import_calls_total" => {
                add(Metric::ImportCalls, "application", "");
                if outcome() == "faulted" {
                    add(Metric::ImportFaults, "application", "");
                }
            }
            "import_postponed_total" => add(Metric::ImportPostponed, "application", ""),
            "import_lag_seconds" => add(Metric::ImportLag, "application", ""),
            "export_calls_total" => {
                add(Metric::ExportCalls, "application", "");
                if outcome() == "faulted" {
                    add(Metric::ExportFaults, "application", "");
                }
            }
            "http_requests_total" => {
                let part = match sample.label("status").as_bytes() {
                    [b'5', ..] => "failed",
                    [b'4', ..] => "refused",
                    _ => "done",
                };
                self.add(Metric::Requests, &route(sample), part, sample.value);
            }
            "processor_seconds_total" => {
                self.add(Metric::Processor, node, &sample.label("state"), sample.value);
            }
            "memory_resident_bytes" => self.add(Metric::Memory, node, "", sample.value),
            "disk_slow_syncs_total" => {
                self.add(Metric::SlowSyncs, node, &sample.label("at_least"), sample.value);
            }
            _ => {}
        }
    }

    /// Adds the levels that only some nodes know. The metrics have zeros for those on the other nodes.
    pub(crate) fn add_levels(&mut self, report: &NodeReport) {
        for reader in &report.readers {
            self.add(Metric::Lag, &reader.name, "", reader.behind as f64);
        }
        let Some(jobs) = &report.jobs else { return };
        SAGA_STATES.into_iter().for_each(|state| self.add(Metric::Sagas, "", state, 0.0));
        for sagas in &jobs.sagas {
            self.add(Metric::Sagas, "", &sagas.state, sagas.count as f64);
        }
        self.add(Metric::Sends, "", "waiting", jobs.waiting_sends as f64);
        self.add(Metric::Sends, "", "dead-letter", jobs.dead_sends as f64);
    }

    pub(crate) fn add(&mut self, metric: Metric, subject: &str, part: &str, value: f64) {
        if value > 0.0 || metric.is_level() {
            let label = |text: &str| (!text.is_empty()).then(|| clip(text, LABEL_BYTES_MAX));
            let key = Key { metric, subject: label(subject), part: label(part) };
            *self.0.entry(key).or_default() += value;
        }
    }

    /// The levels, and the counts that have grown since `before`.
    pub(crate) fn since(&self, before: &Self) -> Vec<(Key, f32)> {
        let values = self.0.iter().filter_map(|(key, &value)| {
            let value = match before.0.get(key) {
                // A lower count has begun again at zero.
                Some(&before) if !key.metric.is_level() && before <= value => value - before,
                _ => value,
            };
            (value > 0.0 || key.metric.is_level()).then(|| (key.clone(), value as f32))
        });
        values.collect()
    }
}

fn route(sample: &Sample<'_>) -> String {
    format!("{} {}", sample.label("method"), sample.label("route"))
}
