//! A tape of the first format, which all later builds must open. It has each kind of record but an end,
//! an entry in two parts, a foreign record, and a record at the wrong place.

use std::sync::Arc;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::LogIndex;
use catga_virtual_host::run;

use crate::cluster::{Cluster, name};

/// In hexadecimal, one a line: the incarnation, the pointer, and the records.
const GOLDEN: &str = include_str!("../golden/format-1.hex");

fn decode(line: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal digits");
    (0..line.len()).step_by(2).map(byte).collect()
}

#[test]
fn tape_of_format_1_opens() {
    run(1, async |host| {
        let mut cluster = Cluster::new(1, 1);
        let (store, _) = cluster.server.connect(&(host as Arc<dyn Host>), name(0));
        let mut lines = GOLDEN.lines();
        let incarnation = u64::from_str_radix(lines.next().unwrap(), 16).unwrap();
        store.swap_pointer(0, decode(lines.next().unwrap())).await.unwrap();
        let tape = store.create(incarnation).await.unwrap();
        tape.write(1, lines.map(decode).collect()).await.unwrap();

        cluster.start(0).await;
        cluster.append(cluster.leader().await, &["new"]).await;
        cluster.assert_entries(&["first", &"0123456789".repeat(100), "", "last", "new"]).await;
        let indexes = cluster.recorder.delivered(0).into_iter().map(|it| it.index);
        let indexes: Vec<_> = indexes.map(|LogIndex { term, index }| (term, index)).collect();
        assert_eq!(indexes, [(1, 3), (1, 5), (1, 8), (2, 11), (3, 13)]);
    });
}
