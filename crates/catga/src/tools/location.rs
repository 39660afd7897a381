//! Finds the store that the directory of some backups names.

use std::path::Path;
use std::sync::Arc;

use catga_host::Files;
use catga_journal::{Backups, Objects};

/// Gives `backups` their bucket, if their directory is `s3://…` and they have no store yet. It sends no request.
///
/// Any other URL stays without a store, and so does this one without the feature `s3`. Each use of it then fails.
#[doc(hidden)]
pub fn locate(backups: Backups) -> Backups {
    #[cfg(feature = "s3")]
    if backups.objects().is_none() && Backups::is_url(backups.dir()) {
        let url = backups.dir().to_string_lossy().into_owned();
        if url.to_lowercase().starts_with("s3:") {
            return catga_s3::S3::new(url).with_options_of(backups);
        }
    }
    backups
}

/// The bucket that `dir` names, if any.
pub(crate) fn bucket_at(dir: &Path) -> Option<Arc<dyn Objects>> {
    locate(Backups::new(dir)).objects().cloned()
}

/// The backups in `dir`, if it is a URL or has some. None also if it cannot be listed.
pub(super) fn backups_in(files: &dyn Files, dir: &Path) -> Option<Backups> {
    let has_backups = Backups::is_url(dir) || Backups::are_in(files, dir).unwrap_or_default();
    has_backups.then(|| locate(Backups::new(dir)))
}
