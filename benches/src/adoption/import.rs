//! The memory of an import of JSON lines, which are generated as it reads them.

use std::convert::Infallible;
use std::process;
use std::time::Instant;

use anyhow::{Result, ensure};
use catga::Message;
use catga::prelude::*;
use futures_util::stream;
use harness::{Figures, peak_mb};

use super::Round;
use crate::process_cluster::directory;

const EVENTS_PER_STREAM: u64 = 4;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.deposited", stream = Account, key = account)]
struct Deposited {
    account: u64,
    cents: u64,
}

#[derive(Clone, Default)]
struct Account;

#[aggregate(name = "account")]
impl Account {
    fn deposited(&mut self, _event: &Deposited) {}
}

/// Its value is the peak memory at the end, as a multiple of that after half of the events.
pub(super) async fn run(events: u64) -> Result<Round> {
    let dir = directory()?;
    let node = Catga::builder().data_dir(dir.path()).portable_events::<Account>().start().await?;
    let (start, mut half_mb) = (Instant::now(), Ok(f64::NAN));
    let lines = (0..events).map(|number| {
        if number == events / 2 {
            half_mb = peak_mb(process::id());
        }
        let data = format!(r#"{{"account":{},"cents":{number}}}"#, number / EVENTS_PER_STREAM);
        let line = format!(
            r#"{{"name":"{}","at":"2021-03-07T10:00:00Z","data":{data}}}"#,
            Deposited::NAME
        );
        Ok::<_, Infallible>(line + "\n")
    });
    let done = node.import_events("former").stream(stream::iter(lines)).await?;
    ensure!(done.imported == events, "{} of {events} events were imported", done.imported);
    let ops_per_s = Some(events as f64 / start.elapsed().as_secs_f64());
    let mb = peak_mb(process::id())?;
    node.shutdown().await;
    let figures =
        Figures { events: Some(events), ops_per_s, rss_mb: Some(mb), ..Figures::default() };
    Ok(Round { value: mb / half_mb?, figures })
}
