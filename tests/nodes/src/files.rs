use std::fs;
use std::path::{Path, PathBuf};

use catga_host::{Host, Open};
use catga_testkit::VirtualHost;

/// Copies the directory `from` with all that is below it.
///
/// # Panics
/// If a file cannot be read or written.
pub fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        match entry.file_type().expect("a kind").is_dir() {
            true => copy_dir(&entry.path(), &to),
            false => drop(fs::copy(entry.path(), to).expect("copied")),
        }
    }
}

/// Copies the files of the virtual machine `host` into the real directory `to`.
///
/// # Panics
/// If a file cannot be read or written.
pub fn save_disk(host: &VirtualHost, to: &Path) {
    // The reserve is only free space.
    for path in host.disk().paths().iter().filter(|path| !path.starts_with("/data/reserve")) {
        let copy = to.join(path.strip_prefix("/").expect("it is absolute"));
        fs::create_dir_all(copy.parent().expect("a directory")).expect("created");
        fs::write(copy, host.disk().contents(path).expect("a file")).expect("written");
    }
}

/// Copies `data` in the real directory `from` to `/data` of `host`.
///
/// # Panics
/// If a file cannot be read or written.
pub async fn load_disk(host: &VirtualHost, from: &Path) {
    load_dir(host, from, "data").await;
}

/// Copies the directory `name` in the real directory `from` to the root of `host`.
///
/// # Panics
/// If a file cannot be read or written.
pub async fn load_dir(host: &VirtualHost, from: &Path, name: &str) {
    let files = host.files();
    let mut unread = vec![PathBuf::from(name)];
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
