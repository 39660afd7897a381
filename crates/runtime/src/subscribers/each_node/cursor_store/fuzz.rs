//! Fuzzes the names of cursor files, and the reading of damaged ones.

use std::sync::Arc;

use catga_fuzz::Choices;
use catga_host::Disk;
use catga_journal::segment::{FileKind, SlotFile};
use catga_vocabulary::Offset;

use super::{Cursor, CursorKey, CursorStore, decode, name_of};
use crate::base::named_files::damage::{damage, read_damaged};

const MAIL: CursorKey = CursorKey { subscriber: "mail", incarnation: 7 };

#[test]
fn the_name_of_a_file_tells_its_subscriber() {
    let store = CursorStore::new(Arc::new(Disk), "cursors");
    catga_fuzz::target!(2_000, 20, |input: &[u8]| {
        let name: String = String::from_utf8_lossy(input).chars().take(16).collect();
        assert!(name_of(&name).len() <= 3 * name.len());
        let path = store.cursors.path(&name);
        assert_eq!(name_of(&path.file_name().expect("a name").to_string_lossy()), name);
    });
}

#[test]
fn a_damaged_cursor_is_not_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = CursorStore::new(Arc::new(Disk), dir.path());
    let written = [Cursor::at(Offset(3)), Cursor { upto: Offset(9), done: 2 }];
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let mut file = runtime.block_on(store.create(MAIL, written[0], None)).expect("created");
    file.write(written[1], Some(5)).expect("written");
    let path = store.path(MAIL);
    let good = std::fs::read(&path).expect("it is there");
    catga_fuzz::target!(400, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (bytes, has_checksums) = damage(&mut choices, &good);
        let key = match choices.byte() % 3 {
            0 => CursorKey { incarnation: 8, ..MAIL },
            1 => CursorKey { subscriber: "mails", ..MAIL },
            _ => MAIL,
        };
        let read = read_damaged(&path, &bytes, || SlotFile::read(&Disk, &path, FileKind::Cursor));
        let Ok(Some(record)) = read else {
            assert!(bytes != good, "{read:?}");
            return;
        };
        match decode(record, key.subscriber, key.incarnation) {
            Ok((cursor, _)) if !has_checksums => assert!(key == MAIL && written.contains(&cursor)),
            Ok(_) => {}
            Err(why) => assert!(has_checksums || key != MAIL, "{why}"),
        }
    });
}
