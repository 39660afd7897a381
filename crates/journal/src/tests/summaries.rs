//! Searches skip by summaries, and miss nothing.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Offset, Tag, Timestamp};
use catga_engine::Effect;
use catga_host::Host;
use catga_virtual_host::VirtualHost;

use super::model::{Model, open};
use super::replica::options;
use crate::conformance::effects::event;
use crate::{DiskOptions, Journal, Search};

const EFFECTS: u64 = 1400;
const EVENTS: u64 = 100;

/// The offsets that a reader visits, in one direction.
fn visited(journal: &dyn Journal, search: &Search, is_back: bool) -> Vec<u64> {
    let (last, mut visited) = (journal.applied().get(), Vec::new());
    let mut at = if is_back { last.next() } else { Offset::ZERO };
    while at != if is_back { Offset(1) } else { last } {
        let skipped =
            if is_back { journal.skip_before(at, search) } else { journal.skip_after(at, search) };
        if skipped == at {
            at = if is_back { Offset(at.0 - 1) } else { at.next() };
            visited.push(at.0);
        } else {
            at = skipped;
        }
    }
    visited
}

/// Checks that each search visits its effect, and returns the most effects that one visits.
fn most_visited(journal: &dyn Journal, searches: &[(Search, Offset)]) -> usize {
    let both = searches.iter().flat_map(|search| [(search, false), (search, true)]);
    let counts = both.map(|((search, offset), is_back)| {
        let visited = visited(journal, search, is_back);
        assert!(visited.contains(&offset.0), "{search:?} misses {offset}");
        visited.len()
    });
    counts.max().unwrap_or_default()
}

#[test]
fn searches_visit_their_events_and_few_others_whatever_happens_to_the_files() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let options = || {
            options().with_incarnation(7).with_disk(DiskOptions::new(host.files(), "/data".into()))
        };
        let mut model = Model::new(open(&host, options()).await, 1).await;
        let mut searches = Vec::new();
        for number in 0..EFFECTS {
            let events = (0..EVENTS).map(|_| event("s/1", number)).collect();
            let mut effect = Effect { events, ..model.effect() };
            let (name, tag, id) =
                (format!("rare.{number}"), Tag::new("t", &number), format!("c-{number}"));
            (effect.events[7].name, effect.events[9].tags) =
                (name.clone().into(), vec![tag.clone()]);
            effect.metadata.correlation = Some(id.as_str().into());
            // One effect in the middle is later than all others.
            effect.at = Timestamp::from_millis(if number == 500 { 9000 } else { number });
            model.verdict(effect).await;
            let mut search = Search::default();
            match number % 3 {
                _ if number == 500 => search.since = Some(Timestamp::from_millis(9000)),
                0 => search.names = vec!["none".into(), name.into()],
                1 => search.tags = vec![tag],
                _ => search.correlation = Some(id.into()),
            }
            searches.extend((number % 10 == 0).then(|| (search, model.journal.applied().get())));
        }
        model.checkpoint().await;
        host.advance(Duration::from_secs(1)).await;
        let summaries = || {
            let mut names = host.files().list("/data/summaries".as_ref()).expect("the summaries");
            names.retain(|name| name.ends_with(".summary2"));
            names
        };
        let (names, few) = (summaries(), EFFECTS as usize / 7);
        assert_eq!(names.len(), 2);
        assert!(most_visited(&*model.journal, &searches) < few);
        host.disk().flip_bit(format!("/data/summaries/{}", names[0]), 2000).expect("there");
        assert!(most_visited(&*model.journal, &searches) > EFFECTS as usize / 3);
        model.journal.shutdown().await;
        model.journal = open(&host, options()).await;
        host.advance(Duration::from_secs(1)).await;
        assert_eq!(summaries(), names);
        assert!(most_visited(&*model.journal, &searches) < few);
    });
}
