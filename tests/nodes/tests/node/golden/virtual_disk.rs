//! Moves golden data to and from a virtual machine, whose clock shows the same date in every run.

use std::fs;
use std::path::{Path, PathBuf};

use catga_host::{Host, Open};
use catga_testkit::VirtualHost;

/// Copies the files of `host` into the real directory `to`.
pub(super) fn save_disk(host: &VirtualHost, to: &Path) {
    // The reserve is only free space.
    for path in host.disk().paths().iter().filter(|path| !path.starts_with("/data/reserve")) {
        let copy = to.join(path.strip_prefix("/").expect("it is absolute"));
        fs::create_dir_all(copy.parent().expect("a directory")).expect("created");
        fs::write(copy, host.disk().contents(path).expect("a file")).expect("written");
    }
}

/// Copies the real directory `from` to the root of the disk of `host`.
pub(super) async fn load_disk(host: &VirtualHost, from: &Path) {
    let files = host.files();
    let mut unread = vec![PathBuf::new()];
    while let Some(dir) = unread.pop() {
        let copied_dir = Path::new("/").join(&dir);
        for entry in fs::read_dir(from.join(&dir)).expect("a directory") {
            let entry = entry.expect("an entry");
            if entry.path().is_dir() {
                unread.push(dir.join(entry.file_name()));
                continue;
            }
            files.create_dir(&copied_dir).await.expect("created");
            let copy = files.open(&copied_dir.join(entry.file_name()), Open::Create);
            let copy = copy.expect("created");
            copy.write_at(&fs::read(entry.path()).expect("a file"), 0).expect("written");
            copy.sync().await.expect("synced");
            files.sync_dir(&copied_dir).await.expect("synced");
        }
    }
}
