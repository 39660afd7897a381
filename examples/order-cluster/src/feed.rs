//! Places an order for each line of a file that all nodes can read. The poller is a singleton, so one node at a time
//! follows the file.
//!
//! The poller may move to another node at any `await`, so it keeps its progress in the journal. One transaction records
//! both an order and the progress past its line. That transaction commits only while the poller's node holds the lease,
//! so a former holder cannot place an order.
//!
//! The journal stores the position in the file, so the file may only grow, and a new file needs new data directories.
//! An invalid line stops the poller until you correct it, and `/health` names its position.
//!
//! ```sh
//! touch orders.jsonl
//! CATGA__LIMITS__LEASE_TIME=5s order-cluster --feed orders.jsonl
//! # In another terminal:
//! echo '{"productId": "PROD-001", "quantity": 2, "customerId": "ann"}' >> orders.jsonl
//! curl localhost:5001/orders/customer/ann
//! DATA_DIR=data/node1 order-cluster leases      # the node that polls, and its token
//! ```

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::http::{Routes, post};
use catga::prelude::*;
use catga::{Builder, Lease, SingletonResult};
use utoipa::ToSchema;

use crate::messages::{CreateOrder, check_order};
use crate::order::OrderCreated;

/// The name of the singleton and of its lease, and the key of the stream with its progress.
const NAME: &str = "orders";

/// How long the poller waits at the end of the file before it looks for a new line.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Places the order in a line of the file, unless that line has been taken. Replies with the start of the next line.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "feed.take-line", reply = u64, check = check_line)]
pub struct TakeLine {
    /// Where the line begins, in bytes.
    pub start: u64,
    /// Its length, in bytes.
    pub bytes: u32,
    /// Its content.
    pub order: CreateOrder,
    /// The node that has read it.
    pub node: String,
    /// The token of that node's lease.
    pub token: u64,
}

fn check_line(line: &TakeLine, faults: &mut FieldFaults) {
    check_order(&line.order, faults);
}

/// A line has become an order.
#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "feed.line-taken", stream = Feed, key = feed)]
pub struct LineTaken {
    /// The name of the feed, which is the key of its stream.
    pub feed: String,
    /// Where the next line begins.
    pub end: u64,
    /// The node that has read the line.
    pub node: String,
    /// The token of that node's lease.
    pub token: u64,
}

/// How far the file has been read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Feed {
    /// Where the first line that is not yet taken begins, in bytes.
    end: u64,
}

// The stream has an event for each line. Without snapshots, the first load after a start would apply all of them.
#[aggregate(name = "feed", snapshots)]
impl Feed {
    fn taken(&mut self, event: &LineTaken) {
        self.end = event.end;
    }
}

/// The service that handles `TakeLine`.
struct Lines;

#[service]
impl Lines {
    async fn take(&self, cmd: TakeLine, tx: &mut Tx) -> Answer<u64> {
        let TakeLine { start, bytes, order, node, token } = cmd;
        tx.require_lease(NAME, token).await?;

        // If this is not the line that comes next, the reply tells the poller where to continue.
        let feed = tx.open::<Feed>(NAME).await?;
        let next_start = feed.state().map_or(0, |feed| feed.end);
        if start != next_start {
            return Ok(next_start);
        }

        let end = start + u64::from(bytes);
        feed.emit(LineTaken { feed: NAME.to_owned(), end, node, token })?;
        let CreateOrder { product_id, quantity, customer_id } = order;
        tx.create(OrderCreated { order_id: tx.new_id(), product_id, quantity, customer_id })?;
        Ok(end)
    }
}

/// Adds the poller of the file at `path`, and the handler of its command.
pub fn follow(builder: Builder, path: PathBuf) -> Builder {
    builder.service(|_| Lines).singleton(NAME, move |node, lease| poll(node, lease, path.clone()))
}

/// Adds a route for `TakeLine`. With it, operators can see that the token of a former lease holder is refused.
pub fn with_route(routes: Routes) -> Routes {
    routes.route("/feed/lines", post::<TakeLine>().for_operators())
}

/// Sends `TakeLine` for each line of the file. It returns only with an error, after which the node starts it again.
///
/// The poller always begins at the first line. If that line is already taken, the reply says where the previous lease
/// holder has stopped.
async fn poll(node: Node, lease: Lease, path: PathBuf) -> SingletonResult {
    let mut start = 0;
    loop {
        let failed = |why: String| format!("cannot take byte {start} of {}: {why}", path.display());

        // Reading a file blocks, so it must not run on a thread of the async runtime.
        let file = path.clone();
        let line = tokio::task::spawn_blocking(move || line_at(&file, start)).await?;
        let Some(line) = line.map_err(|error| failed(error.to_string()))? else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };

        let take = TakeLine {
            start,
            bytes: line.len().try_into()?,
            order: serde_json::from_str(&line).map_err(|error| failed(error.to_string()))?,
            node: node.name().to_string(),
            token: lease.token(),
        };
        start = node.send(take).await.map_err(|error| failed(error.to_string()))?;
    }
}

/// Reads the line that begins at the byte `start`, together with any blank lines before it. Returns `None` until the
/// writer has completed the line with a newline.
fn line_at(path: &Path, start: u64) -> io::Result<Option<String>> {
    let mut file = File::open(path)?;
    if file.metadata()?.len() < start {
        return Err(io::Error::other("the file has become shorter, and it may only grow"));
    }
    file.seek(SeekFrom::Start(start))?;

    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        if !line.trim_ascii().is_empty() {
            return String::from_utf8(line).map(Some).map_err(io::Error::other);
        }
    }
    Ok(None)
}
