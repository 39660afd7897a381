//! Reads `s3://BUCKET/PREFIX`.

use object_store::path::Path;

/// A bucket, and the prefix of the objects in it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) bucket: String,
    pub(crate) prefix: Path,
}

impl Address {
    /// The error does not repeat the URL.
    pub(crate) fn parse(url: &str) -> Result<Self, &'static str> {
        if may_have_secret(url) {
            return Err("the URL must have no credentials and no query: use the variables AWS_*");
        }
        let rest = url.strip_prefix("s3://").ok_or("the URL must be s3://BUCKET/PREFIX")?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_name(bucket) {
            return Err(
                "the name of a bucket must follow s3://; its server belongs in AWS_ENDPOINT_URL",
            );
        }
        let prefix = Path::parse(prefix)
            .map_err(|_| "the prefix must have no `//`, `/./`, `/../` or control character")?;
        Ok(Self { bucket: bucket.to_owned(), prefix })
    }
}

/// True if `url` has a place for a password, so that it must not be shown.
pub(crate) fn may_have_secret(url: &str) -> bool {
    url.contains(['@', '?'])
}

/// True if `text` can name a bucket or a region, which become parts of a URL without encoding.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "-._".contains(character))
}
