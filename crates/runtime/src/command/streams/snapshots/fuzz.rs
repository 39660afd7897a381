//! Fuzzes the reading of snapshot files that are damaged.

use catga_fuzz::Choices;
use catga_host::Disk;
use catga_journal::segment::{FileKind, write_whole};

use super::file::SnapshotFile;
use crate::base::named_files::damage::{damage, read_damaged};

#[test]
fn a_damaged_snapshot_of_an_aggregate_is_not_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("000.snapshot");
    let file = SnapshotFile {
        build: 3,
        incarnation: 7,
        stream: "account/1".to_owned(),
        type_name: "Account".to_owned(),
        state: "a state".into(),
        offset: 9,
        stamp: 5,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime
        .block_on(write_whole(&Disk, &path, FileKind::View, 1000, &file.content()))
        .expect("written");
    let good = std::fs::read(&path).expect("it is there");

    catga_fuzz::target!(400, 256, |input: &[u8]| {
        let (bytes, has_checksums) = damage(&mut Choices::new(input), &good);
        match read_damaged(&path, &bytes, || SnapshotFile::read(&Disk, &path)) {
            Ok(read) => assert!(has_checksums || read == Some((1000, file.clone()))),
            Err(why) => assert!(bytes != good && !why.is_empty(), "{why}"),
        }
    });
}
