//! While a node cannot read its history, its subscribers and jobs wait. They use no attempts, and keep their order.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::DataDir;
use catga::prelude::*;
use catga::resilience::Retry;
use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_tests::TestCluster;
use parking_lot::Mutex;

const EACCES: i32 = 13;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "note.written", stream = Note, key = id)]
struct Written {
    id: u32,
    text: String,
}

#[derive(Clone, Default)]
struct Note;

#[aggregate(name = "note")]
impl Note {
    fn written(&mut self, _event: &Written) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "question.asked", stream = Question, key = note)]
struct Asked {
    note: u32,
}

#[derive(Clone, Default)]
struct Question;

#[aggregate(name = "question")]
impl Question {
    fn asked(&mut self, _event: &Asked) {}
}

/// Sends the job [`Read`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.queue")]
struct Queue(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.read")]
struct Read(u32);

/// The notes that were loaded.
#[derive(Clone, Default)]
struct Reader {
    by_subscriber: Arc<Mutex<Vec<u32>>>,
    by_job: Arc<Mutex<Vec<u32>>>,
}

#[service]
impl Reader {
    #[subscriber(name = "answer", each = "cluster", from = "start")]
    async fn answer(&self, event: &Asked, tx: &mut Tx) -> Result<(), Fault> {
        tx.load::<Note>(&event.note).await?;
        self.by_subscriber.lock().push(event.note);
        Ok(())
    }

    async fn queue(&self, cmd: Queue, tx: &mut Tx) -> Answer<()> {
        tx.send(Read(cmd.0)).retry(Retry::fixed(2, Duration::from_secs(1)));
        Ok(())
    }

    async fn read(&self, cmd: Read, tx: &mut Tx) -> Answer<()> {
        tx.load::<Note>(&cmd.0).await?;
        self.by_job.lock().push(cmd.0);
        Ok(())
    }
}

#[test]
fn work_waits_in_order_until_the_history_can_be_read() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let host = cluster.host(0);
        let reader = Reader::default();
        let start = || {
            let reader = reader.clone();
            let data = DataDir::new("/data").history_segment_bytes(8192).checkpoint_bytes(4096);
            let builder = cluster.assign(0, Catga::builder().service(|_| reader));
            builder.data_dir(data.checkpoint_interval(Duration::ZERO)).start()
        };
        let node = start().await.expect("it starts");
        for id in 0..20 {
            node.publish(Written { id, text: "x".repeat(2_000) }).await.expect("it is recorded");
        }
        host.advance(Duration::from_secs(5)).await;
        node.shutdown().await;

        let node = start().await.expect("it starts again");
        host.advance(Duration::from_secs(5)).await;
        let is_history = |path: &Path| path.extension().is_some_and(|end| end == "history");
        host.disk().fail(DiskFault::of(Call::Read).every().os_error(EACCES).on(is_history));
        // Only the first of these notes is in the history.
        for note in [0, 100] {
            node.publish(Asked { note }).await.expect("it is recorded");
        }
        node.send(Queue(1)).await.expect("the job is sent");
        host.advance(Duration::from_secs(60)).await;
        assert_eq!(*reader.by_subscriber.lock(), [0; 0], "no event overtakes the first");
        assert_eq!(*reader.by_job.lock(), [0; 0]);
        let health = format!("{:?}", node.health().degraded);
        assert!(health.contains("answer"), "{health}");

        host.disk().heal();
        host.advance(Duration::from_secs(60)).await;
        assert_eq!(*reader.by_subscriber.lock(), [0, 100]);
        assert_eq!(*reader.by_job.lock(), [1]);
        assert!(node.health().degraded.is_empty(), "{:?}", node.health());
    });
}
