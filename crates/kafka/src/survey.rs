//! Watches the partitions of a topic and their offsets, with three requests for all partitions of a broker.
//!
//! It has a client of its own, since a broker answers nothing else on a connection while a fetch waits for records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use catga_broker::Unavailable;
use rdkafka::consumer::Consumer as _;
use rdkafka::{Offset, TopicPartitionList};
use tokio::sync::watch;

use crate::KafkaTopic;
use crate::client::{Connector, Consumer, serve};

/// The wait between two surveys that nobody has asked for.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long a leader may take for its offsets. The partitions of the others wait meanwhile.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(4);

/// For each partition, the offset of its first record and its high watermark.
type Partitions = Vec<Result<Range<u64>, String>>;

/// The state of a topic.
pub(crate) struct Survey {
    /// It is at least as new as this.
    at: Instant,
    partitions: Result<Partitions, String>,
}

/// The handle of the thread, which ends when this is dropped.
pub(crate) struct Surveyor {
    /// Asks for a survey. One request stands for all that arrive until it begins.
    wake: mpsc::SyncSender<()>,
    pub(crate) latest: watch::Receiver<Option<Arc<Survey>>>,
}

impl Survey {
    pub(crate) fn partition_count(&self) -> Result<usize, Unavailable> {
        self.partitions.as_ref().map(Vec::len).map_err(Unavailable::new)
    }

    pub(crate) fn offsets(&self, number: usize) -> Result<Range<u64>, Unavailable> {
        let offsets = self.partitions.as_ref().map_err(Unavailable::new)?.get(number);
        let offsets = offsets.cloned().unwrap_or_else(|| Err("it does not exist".to_owned()));
        offsets.map_err(|why| Unavailable::new(format!("cannot read partition {number}: {why}")))
    }
}

impl Surveyor {
    pub(crate) fn start(topic: &KafkaTopic) -> Result<Self, Unavailable> {
        let (wake, woken) = mpsc::sync_channel(1);
        let (surveys, latest) = watch::channel(None);
        Connector::spawn("kafka-survey", &topic.cluster, &topic.name, move |connector| {
            let mut consumer = None;
            while woken.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
                let at = Instant::now();
                let mut partitions = survey(&connector, &mut consumer);
                // A leader may have moved between two requests.
                let is_partial = partitions.iter().flatten().any(Result::is_err);
                if is_partial && at.elapsed() < INTERVAL {
                    partitions = survey(&connector, &mut consumer);
                }
                let has_failed = partitions.is_err();
                // A failure also answers those who have asked meanwhile, who would wait too long for the next one.
                let at = if has_failed { Instant::now() } else { at };
                surveys.send_replace(Some(Arc::new(Survey { at, partitions })));
                // The next client reads the TLS files again.
                consumer.take_if(|_| has_failed);
            }
        })?;
        Ok(Self { wake, latest })
    }

    /// Waits for a new survey.
    pub(crate) async fn fresh(&self) -> Result<Arc<Survey>, Unavailable> {
        let asked = Instant::now();
        let mut latest = self.latest.clone();
        let _ = self.wake.try_send(());
        let fresh =
            latest.wait_for(|survey| survey.as_ref().is_some_and(|survey| survey.at >= asked));
        fresh.await.ok().and_then(|survey| survey.clone()).ok_or_else(stopped)
    }
}

pub(crate) fn stopped() -> Unavailable {
    Unavailable::new("a thread of the client has stopped")
}

fn survey(connector: &Connector, consumer: &mut Option<Consumer>) -> Result<Partitions, String> {
    let consumer = &*match consumer {
        Some(consumer) => consumer,
        // The backlog includes the records behind an open transaction, as in Kafka's tools.
        None => consumer.insert(connector.consumer(&[("isolation.level", "read_uncommitted")])?),
    };
    serve(consumer);
    let leaders = connector.leaders(consumer.client(), consumer.context(), || serve(consumer))?;
    let mut led = BTreeMap::<i32, Vec<i32>>::new();
    for (number, leader) in (0..).zip(&leaders).filter(|(_, leader)| **leader >= 0) {
        led.entry(*leader).or_default().push(number);
    }
    let mut partitions = vec![Err("it has no leader".to_owned()); leaders.len()];
    // One call for all leaders would fail for all if one is down.
    thread::scope(|scope| {
        let ask = |numbers| offsets(consumer, &connector.topic, numbers);
        let calls = Vec::from_iter(
            led.values().map(|numbers| (numbers, scope.spawn(move || ask(numbers)))),
        );
        for (numbers, call) in calls {
            let answer = call.join().unwrap_or_else(|_| Err(stopped().to_string()));
            serve(consumer);
            let answer = answer.map_err(|error| consumer.context().explain(error));
            for (index, number) in numbers.iter().enumerate() {
                let offsets = answer.as_ref().map(|all| all[index].clone());
                partitions[*number as usize] = offsets.map_err(String::clone);
            }
        }
    });
    Ok(partitions)
}

/// The offsets of the partitions with these `numbers`.
fn offsets(consumer: &Consumer, topic: &str, numbers: &[i32]) -> Result<Vec<Range<u64>>, String> {
    let list = |which| -> Result<Vec<u64>, String> {
        let mut list = TopicPartitionList::new();
        for number in numbers {
            list.add_partition_offset(topic, *number, which).map_err(|error| error.to_string())?;
        }
        let list = consumer.offsets_for_times(list, OFFSETS_TIMEOUT);
        let list = list.map_err(|error| format!("its leader tells no offsets: {error}"))?;
        let elements = list.elements();
        let offsets = elements.iter().map(|element| match element.offset() {
            Offset::Offset(offset) if element.error().is_ok() => Ok(offset.unsigned_abs()),
            _ => Err("its leader tells no offsets".to_owned()),
        });
        offsets.collect()
    };
    let firsts = list(Offset::Beginning)?;
    let ends = list(Offset::End)?;
    Ok(firsts.into_iter().zip(ends).map(|(first, end)| first..end).collect())
}
