//! Opens `tests/golden/held-jobs`, the backup of a rehearsal.

use std::path::Path;

use catga::prelude::*;
use catga::{DataDir, tools};
use catga_tests::copy_dir;

/// `CATGA_HOLD_JOBS=true GOLDEN_HELD_JOBS=DIR` writes such a backup.
#[tokio::test]
async fn a_stored_backup_says_that_its_jobs_were_held() {
    if let Some(dir) = std::env::var_os("GOLDEN_HELD_JOBS") {
        let data = tempfile::tempdir().expect("a directory");
        let builder = Catga::builder().name("golden");
        let builder = builder.data_dir(DataDir::new(data.path()).segment_bytes(4096));
        let node = builder.start().await.expect("it starts");
        node.backup(Path::new(&dir).to_owned()).await.expect("a backup");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/held-jobs"), dir.path());
    let backups = tools::backups(dir.path()).expect("listed");
    assert!(backups[&1].as_ref().expect("it is read").holds_jobs);
}
