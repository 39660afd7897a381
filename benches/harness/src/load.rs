use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;

use crate::{Figures, Recorder, SharedLatency};

/// Writes as many bytes as a Catga command, and waits for the acknowledgement.
pub trait Writer: Clone + Send + 'static {
    fn write(&mut self) -> impl Future<Output = Result<()>> + Send;
}

/// Runs the writers for `time`, after a warm-up of a fifth of that.
pub async fn run<W: Writer>(writers: &[W], time: Duration) -> Result<Figures> {
    let latency = SharedLatency::new();
    work(writers, time / 5, &latency).await?;
    latency.take();
    let start = Instant::now();
    work(writers, time, &latency).await?;
    let took = start.elapsed();
    let latency = latency.take();
    Ok(Figures::of(latency.len(), took.as_secs_f64(), &latency))
}

async fn work<W: Writer>(writers: &[W], time: Duration, latency: &SharedLatency) -> Result<()> {
    let until = Instant::now() + time;
    let mut clients = JoinSet::new();
    for writer in writers {
        clients.spawn(client(writer.clone(), until, latency.recorder()));
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    Ok(())
}

async fn client(mut writer: impl Writer, until: Instant, mut latency: Recorder) -> Result<()> {
    let mut start = Instant::now();
    while start < until {
        writer.write().await?;
        let end = Instant::now();
        latency.record(end - start);
        start = end;
    }
    Ok(())
}
