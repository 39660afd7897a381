use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The absolute path without `.` and `..`. The simulated process runs in `/`.
pub(super) fn absolute(path: &Path) -> Arc<Path> {
    let mut whole = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(name) => whole.push(name),
            Component::ParentDir => _ = whole.pop(),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    whole.into()
}

/// The parent directory.
pub(super) fn dir_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("/"))
}
