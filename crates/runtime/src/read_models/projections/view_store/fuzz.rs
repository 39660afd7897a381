//! Fuzzes the reading of checkpoints: a damaged file, or one with another key, is never taken for the stored state.

use std::sync::Arc;

use catga_fuzz::Choices;
use catga_host::Disk;
use catga_vocabulary::Offset;

use super::{CheckpointKey, ViewStore};
use crate::base::named_files::damage::{damage, read_damaged};

const ORDERS: CheckpointKey = CheckpointKey { projection: "orders", version: 2, incarnation: 7 };
const STATE: &[u8] = b"a folded state";

#[test]
fn a_damaged_checkpoint_of_a_view_is_not_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = ViewStore::new(Arc::new(Disk), dir.path());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(store.write(&ORDERS, Offset(3), None, STATE)).expect("written");
    let good = std::fs::read(store.path(ORDERS.projection)).expect("it is there");
    catga_fuzz::target!(400, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (bytes, has_checksums) = damage(&mut choices, &good);
        let key = match choices.byte() % 4 {
            0 => CheckpointKey { version: 3, ..ORDERS },
            1 => CheckpointKey { incarnation: 8, ..ORDERS },
            2 => CheckpointKey { projection: "order", ..ORDERS },
            _ => ORDERS,
        };
        match read_damaged(&store.path(key.projection), &bytes, || store.read(&key)) {
            Ok(Some((offset, state))) if !has_checksums => {
                assert_eq!((key, offset, &*state), (ORDERS, Offset(3), STATE));
            }
            Ok(read) => assert!(read.is_some_and(|(_, state)| state.len() < bytes.len())),
            Err(why) => {
                assert!(bytes != good || key != ORDERS, "{why}");
                assert!(!why.to_string().is_empty());
            }
        }
    });
}
