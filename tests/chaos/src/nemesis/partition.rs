use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Nemesis, Target, drawn, names};
use crate::cluster::Cluster;

/// Links, each from one node to another.
type Links = Vec<(usize, usize)>;

/// Partitions the network for a while.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng, how: Nemesis) -> Result<FaultOutcome> {
    let (lasts, leader) = (drawn(rng, 500, 6_000), Target::Leader.choose(cluster, rng).await[0]);
    let (links, what) = links(cluster, rng, how, leader);
    cluster.interconnect.cut(&links)?;
    tokio::time::sleep(lasts).await;
    cluster.interconnect.heal()?;
    Ok(FaultOutcome::Installed(format!("{what} for {lasts:?}")))
}

fn links(cluster: &Cluster, rng: &mut Rng, how: Nemesis, leader: usize) -> (Links, String) {
    let count = cluster.len();
    let mut others: Vec<_> = (0..count).filter(|number| *number != leader).collect();
    rng.shuffle(&mut others);
    let minority = rng.usize(1..=count - cluster.majority());
    match how {
        Nemesis::LeaderInMinority => {
            let mut apart = vec![leader];
            apart.extend_from_slice(&others[..minority - 1]);
            (
                links_between(&apart, count),
                format!("{} were apart, the leader among them", names(&apart)),
            )
        }
        Nemesis::LeaderInMajority => {
            let apart = &others[..minority];
            (links_between(apart, count), format!("{} were apart", names(apart)))
        }
        Nemesis::LeaderMute => {
            let links = others.iter().map(|other| (leader, *other)).collect();
            (links, format!("no node received from {}", names(&[leader])))
        }
        Nemesis::LeaderDeaf => {
            let links = others.iter().map(|other| (*other, leader)).collect();
            (links, format!("{} received from no node", names(&[leader])))
        }
        _ => {
            let mut all: Links = (0..count)
                .flat_map(|from| (0..count).map(move |to| (from, to)))
                .filter(|(from, to)| from != to)
                .collect();
            rng.shuffle(&mut all);
            all.truncate(rng.usize(1..=count));
            let said: Vec<_> =
                all.iter().map(|(from, to)| format!("{}>{}", from + 1, to + 1)).collect();
            (all, format!("one way: {}", said.join(" ")))
        }
    }
}

/// Returns all links between the nodes `apart` and the others, in both directions.
pub(super) fn links_between(apart: &[usize], count: usize) -> Links {
    let rest = |number: &usize| !apart.contains(number);
    let pairs = apart.iter().flat_map(|from| (0..count).filter(rest).map(|to| (*from, to)));
    pairs.flat_map(|(from, to)| [(from, to), (to, from)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolated_nodes_keep_the_links_between_them() {
        let mut links = links_between(&[0, 2], 3);
        links.sort_unstable();
        assert_eq!(links, [(0, 1), (1, 0), (1, 2), (2, 1)]);
    }
}
