use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Nemesis, drawn};
use crate::cluster::Cluster;
use crate::proxies::Link;

/// Delays, throttles or resets some links, which only proxies can do.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng, how: Nemesis) -> Result<FaultOutcome> {
    let count = cluster.len();
    let (lasts, late) = (drawn(rng, 500, 5_000), drawn(rng, 5, 120));
    let times = rng.usize(2..=10);
    let mut all: Vec<_> = (0..count)
        .flat_map(|from| (0..count).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
        .collect();
    rng.shuffle(&mut all);
    all.truncate(rng.usize(1..=count));
    let proxies = match cluster.interconnect.proxies() {
        Ok(proxies) => proxies,
        Err(why) => return Ok(FaultOutcome::Skipped(why)),
    };
    let what = match how {
        Nemesis::LateLinks => {
            proxies.set(&all, Link::Delayed(late));
            format!("late by {late:?}")
        }
        Nemesis::Dribble => {
            proxies.set(&all, Link::Throttled);
            "dribbling".to_owned()
        }
        _ => {
            let each = lasts / u32::try_from(times).unwrap_or(1);
            for _ in 0..times {
                proxies.reset(&all);
                tokio::time::sleep(each).await;
            }
            return Ok(FaultOutcome::Installed(format!("{} links broke {times} times", all.len())));
        }
    };
    tokio::time::sleep(lasts).await;
    cluster.interconnect.heal()?;
    Ok(FaultOutcome::Installed(format!("{} links were {what} for {lasts:?}", all.len())))
}
