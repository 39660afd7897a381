use std::collections::BTreeMap;

use bytes::Bytes;
use catga_engine::RecordWrite;
use catga_host::timeout;
use catga_vocabulary::{Fault, StreamName};

use super::effects::{append, counted, open_session};
use super::report::PASSED;
use super::report::ensure;
use super::{Check, JournalHarness, Violation};
use crate::Journal;

/// Range reads of records match a sorted map, also after restarts. A watch reports each write.
pub async fn journal_7_ranges_of_records_are_sorted_and_watched<H: JournalHarness>(
    mut harness: H,
) -> Check {
    let fault = |fault| Violation::new(7, fault);
    let mut journal = harness.open().await;
    if journal.time_ms().is_none() {
        return PASSED;
    }
    let mut expected = BTreeMap::new();
    for round in 1..=5_u64 {
        let mut effect = append(open_session(&*journal, round).await?, 1, "s");
        for number in (round..600).step_by(round as usize + 1) {
            let key = format!("{}/{number:03}", ["a", "b", "bb"][number as usize / 200]);
            // Each round deletes another run of keys.
            let value = (number / 40 % 5 != round % 5).then(|| Bytes::from(vec![round as u8; 90]));
            match &value {
                Some(value) => expected.insert(key.clone(), value.clone()),
                None => expected.remove(&key),
            };
            effect.records.push(RecordWrite { key: StreamName::from_stored(key), value });
        }
        let written = effect.records.iter().filter(|write| write.value.is_some());
        let lowest = written.map(|write| write.key.to_string()).find(|key| key.starts_with("b/"));
        let watch = journal.watch_records("b/");
        counted(&journal.commit(effect).await.map_err(fault)?)?;
        let changed = timeout(&*harness.host(), harness.patience(), watch.changed()).await;
        let reported = watch.take_lowest();
        let is_reported = changed.is_ok() && reported.is_some() && reported <= lowest;
        ensure!(7, is_reported, "a watch reported {reported:?} after {lowest:?} was written");
        for (prefix, from, limit) in
            [("b/", "", 1), ("b/", "b/300", 7), ("b", "a", 500), ("c", "", 3)]
        {
            let wanted = expected.clone().into_iter();
            let wanted = wanted.filter(|(key, _)| key.starts_with(prefix) && key.as_str() >= from);
            let read = read_range(&*journal, prefix, from, limit).await.map_err(fault)?;
            ensure!(
                7,
                wanted.eq(read),
                "wrong records of `{prefix}` from `{from}` in round {round}"
            );
        }
        if round >= 2 {
            journal.shutdown().await;
            drop(journal);
            let Some(reopened) = harness.reopen().await else { return PASSED };
            journal = reopened;
        }
    }
    journal.shutdown().await;
    PASSED
}

async fn read_range(
    journal: &dyn Journal,
    prefix: &str,
    from: &str,
    limit: usize,
) -> Result<Vec<(String, Bytes)>, Fault> {
    let mut records = Vec::new();
    let mut next = Some(from.to_owned());
    while let Some(from) = next {
        let page = journal.records(prefix, &from, limit).await?;
        records.extend(page.records.into_iter().map(|(key, head)| (key.to_string(), head.value)));
        next = page.next;
    }
    Ok(records)
}
