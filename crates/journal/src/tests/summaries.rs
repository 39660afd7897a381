//! Searches skip by summaries, and miss nothing.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use catga_engine::Effect;
use catga_host::{Host, Open};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{NewEvent, Offset, StreamName, Tag, Timestamp};

use super::model::{Model, on_disk, open};
use super::replica::options;
use crate::conformance::effects::event;
use crate::storage::segment::UNFINISHED;
use crate::{DiskOptions, Journal, ReplicaOptions, Search, StreamPattern};

const EFFECTS: u64 = 1400;
const EVENTS: u64 = 100;

/// The offsets that a reader visits, in one direction.
fn visited(journal: &dyn Journal, search: &Search, is_back: bool) -> Vec<u64> {
    let last = journal.applied().get();
    let mut visited = Vec::new();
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
            let name = format!("rare.{number}");
            let tag = Tag::new("t", &number);
            let id = format!("c-{number}");
            effect.events[7].name = name.clone().into();
            effect.events[9].tags = vec![tag.clone()];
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
        let names = summaries();
        let few = EFFECTS as usize / 7;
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

/// The payload of each event is one word.
fn words_of(effect: &Effect, add: &mut dyn FnMut(&str)) {
    for event in &effect.events {
        add(&String::from_utf8_lossy(&event.payload));
    }
}

fn search_for(word: &str) -> Search {
    Search {
        words: vec![vec!["none".into()], vec!["all".into(), word.into()]],
        ..Search::default()
    }
}

fn word_files(host: &VirtualHost) -> Vec<String> {
    let mut names = host.files().list("/data/summaries".as_ref()).unwrap_or_default();
    names.retain(|name| name.ends_with(".words"));
    names
}

/// Records an effect with `word`, and 99 times the word `all`.
async fn record_word(model: &mut Model, word: &str) -> Offset {
    let with_word = |word: &str| NewEvent { payload: word.to_owned().into(), ..event("s/1", 0) };
    let mut events = vec![with_word("all"); EVENTS as usize];
    events[7] = with_word(word);
    let effect = Effect { events, ..model.effect() };
    model.verdict(effect).await;
    model.journal.applied().get()
}

#[test]
fn words_are_summarized_once_they_are_wanted_and_no_file_shows_them() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let disk = DiskOptions::new(host.files(), "/data".into());
        let mut model = Model::new(open(&host, options().with_disk(disk)).await, 1).await;
        let mut offsets = Vec::new();
        for number in 0..1200 {
            offsets.push(record_word(&mut model, &format!("secret{number}")).await.0);
        }
        let unreadable = record_word(&mut model, Search::ANY_WORD).await;
        for _ in 0..50 {
            record_word(&mut model, "all").await;
        }
        model.checkpoint().await;
        host.advance(Duration::from_secs(1)).await;
        // A stored directory may have only the other kinds of summary.
        assert!(word_files(&host).is_empty());
        assert!(visited(&*model.journal, &search_for("secret3"), true).len() > 1200);

        model.journal.summarize_words(words_of);
        host.advance(Duration::from_secs(1)).await;
        // The later effects are in the summary that is not complete yet.
        let [file] = &word_files(&host)[..] else { panic!("one summary is complete") };
        let bytes = host.disk().contents(format!("/data/summaries/{file}")).expect("a file");
        assert!(!bytes.windows(6).any(|part| part == b"secret"));
        for (number, offset) in offsets.iter().enumerate().step_by(7) {
            let visited = visited(&*model.journal, &search_for(&format!("secret{number}")), true);
            assert!(visited.contains(offset) && visited.contains(&unreadable.0), "{number}");
            assert!(visited.len() < 100, "{number}: {}", visited.len());
        }
    });
}

/// A history of 2 MiB, from which on words are summarized, has several segments.
fn with_small_segments(host: &VirtualHost) -> ReplicaOptions {
    let disk = DiskOptions::new(host.files(), "/data".into()).with_segment_bytes(1 << 18);
    options().with_incarnation(7).with_disk(disk)
}

#[test]
fn no_file_keeps_the_words_of_events_that_a_compaction_has_removed() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, with_small_segments(&host)).await, 1).await;
        // Each effect fills a block.
        model.journal.summarize_words(|_, add| (0..1 << 17).for_each(|_| add("all")));
        for _ in 0..40 {
            let large = NewEvent { payload: vec![b'a'; 1 << 16].into(), ..event("s/1", 0) };
            let effect = Effect { events: vec![large], ..model.effect() };
            model.commit(effect).await;
        }
        model.forget_all().await;
        model.checkpoint().await;
        host.advance(Duration::from_secs(1)).await;
        let oldest = word_files(&host).into_iter().min().expect("a complete summary");
        assert!(model.request_compactions().await > 0);
        host.advance(Duration::from_secs(60)).await;
        assert!(!word_files(&host).contains(&oldest));

        // A stored directory may have the file from before a compaction. A crash may leave an unfinished one.
        model.checkpoint().await;
        model.journal.shutdown().await;
        let path = Path::new("/data/summaries").join(&oldest);
        let left = [path.with_extension(UNFINISHED), path];
        for path in &left {
            host.files().open(path, Open::Create).expect("created");
        }
        // This program no longer asks for words.
        model.journal = open(&host, with_small_segments(&host)).await;
        host.advance(Duration::from_secs(1)).await;
        assert!(left.iter().all(|path| host.disk().contents(path).is_err()));
    });
}

#[test]
fn a_checkpoint_reads_no_words() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        model.journal.summarize_words(|_, _| _ = CALLS.fetch_add(1, Ordering::Relaxed));
        // The history is too small for a background run.
        model.append(10).await;
        model.checkpoint().await;
        assert_eq!(CALLS.load(Ordering::Relaxed), 0);
    });
}

#[test]
fn an_old_record_that_cannot_be_read_for_its_words_does_not_stop_the_other_summaries() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, with_small_segments(&host)).await, 1).await;
        for round in 1..=2 {
            for _ in 0..700 {
                record_word(&mut model, &"long".repeat(1000)).await;
            }
            model.checkpoint().await;
            host.advance(Duration::from_secs(1)).await;
            if round == 1 {
                let segments = host.files().list("/data/history".as_ref()).expect("the history");
                let oldest = segments.into_iter().min().expect("a segment");
                host.disk().flip_bit(format!("/data/history/{oldest}"), 500).expect("there");
                model.journal.summarize_words(words_of);
                host.advance(Duration::from_secs(1)).await;
            }
        }
        assert!(word_files(&host).is_empty());
        let names = host.files().list("/data/summaries".as_ref()).expect("the summaries");
        assert_eq!(names.iter().filter(|name| name.ends_with(".summary2")).count(), 2);
    });
}

#[test]
fn streams_are_listed_from_memory_and_from_the_index() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        for layer in [
            ["s/a/17", "s/a.b/170", "t/a/17", "s/17"],
            ["s/b/17/ann", "s/a/18", "s/a/17-1", "s/b/2/17"],
            ["s/c/17", "s/a/17", "s/a/171", "r/a/17"],
        ] {
            model.checkpoint().await;
            let effect =
                Effect { events: layer.map(|name| event(name, 0)).into(), ..model.effect() };
            model.verdict(effect).await;
        }
        let seconds = ["17".to_owned()];
        for (first, is_whole, limit, expected) in [
            (None, true, 9, "s/a/17 s/b/17/ann s/c/17"),
            (None, false, 9, "s/a.b/170 s/a/17 s/a/17-1 s/a/171 s/b/17/ann s/c/17"),
            (Some("a"), false, 2, "s/a/17 s/a/17-1"),
            (Some("d"), false, 9, ""),
        ] {
            let pattern = StreamPattern { prefix: "s/", first, seconds: &seconds, is_whole };
            let names = model.journal.stream_names(&pattern, limit).expect("read").expect("listed");
            assert_eq!(Vec::from_iter(names.iter().map(StreamName::as_str)).join(" "), expected);
        }
    });
}
