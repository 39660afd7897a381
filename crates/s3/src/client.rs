//! The requests to one bucket. They run on its I/O thread.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, File};
use catga_journal::ObjectError;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{BackoffConfig, GetOptions, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};

use crate::address::Address;
use crate::credentials;
use crate::errors::{Explainer, other, response};
use crate::options::{OptionError, S3};
use crate::passed_options::{pass_on, virtual_host};
use crate::transport::Transport;

/// With the backoff, a few seconds: enough for a throttled request, while an outage is reported soon.
const RETRIES_MAX: usize = 5;

/// The size of each part of an upload but the last. S3 needs at least 5 MiB.
const PART_BYTES: u64 = 5 << 20;

const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(200),
    max_backoff: Duration::from_secs(2),
    base: 3.0,
};

pub(crate) struct Client {
    store: AmazonS3,
    prefix: Path,
    explainer: Explainer,
}

impl Client {
    /// Checks the options, and sends nothing.
    pub(crate) fn new(options: &S3) -> Result<Self, OptionError> {
        let Address { bucket, prefix } = Address::parse(&options.url)?;
        let region = options.chosen_region()?;
        let endpoint = options.chosen_endpoint()?;
        let server = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let with_bucket = virtual_host(options, &server, &bucket)?;
        let has_bucket_in_host = with_bucket.is_some();
        let server = with_bucket.unwrap_or(server);
        let (builder, source) = credentials::choose(options)?;
        // A small request that times out is repeated once.
        let retry_timeout = options.timeout.saturating_mul(2);
        let store = pass_on(options, builder)?
            .with_endpoint(&server)
            .with_virtual_hosted_style_request(has_bucket_in_host)
            .with_region(region)
            .with_bucket_name(&bucket)
            // Not all stores have it, and the port deletes single objects.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { backoff: BACKOFF, max_retries: RETRIES_MAX, retry_timeout })
            .with_http_connector(Transport::new(options)?)
            .build()?;
        Ok(Self { store, prefix, explainer: Explainer { server, bucket, source } })
    }

    pub(crate) fn path(&self, name: &str) -> Result<Path, ObjectError> {
        Path::parse(format!("{}/{name}", self.prefix)).map_err(|error| other(error.to_string()))
    }

    pub(crate) async fn put(
        &self,
        path: Path,
        bytes: Bytes,
        mode: PutMode,
    ) -> Result<(), ObjectError> {
        let is_conditional = mode == PutMode::Create;
        let request = self.store.put_opts(&path, bytes.into(), mode.into());
        self.send(request, is_conditional).await.map(drop)
    }

    /// Holds one part of `file` in memory at a time.
    pub(crate) async fn upload(&self, path: Path, file: &dyn File) -> Result<(), ObjectError> {
        let length = file.len()?;
        let part = |at: u64| {
            let mut bytes = vec![0; PART_BYTES.min(length - at) as usize];
            file.read_at(&mut bytes, at).map(|()| Bytes::from(bytes))
        };
        if length <= PART_BYTES {
            return self.put(path, part(0)?, PutMode::Overwrite).await;
        }
        let mut upload = self.send(Box::pin(self.store.put_multipart(&path)), false).await?;
        let sent = async {
            for at in (0..length).step_by(PART_BYTES as usize) {
                self.send(upload.put_part(part(at)?.into()), false).await?;
            }
            self.send(upload.complete(), false).await.map(drop)
        };
        let sent = sent.await;
        if sent.is_err() {
            // If this fails too, the parts stay until a rule of the bucket removes them.
            let _ = upload.abort().await;
        }
        sent
    }

    pub(crate) async fn get(
        &self,
        path: Path,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, ObjectError> {
        let options = GetOptions::default().with_range(range);
        let request = async { self.store.get_opts(&path, options).await?.bytes().await };
        self.send(Box::pin(request), false).await
    }

    pub(crate) async fn length(&self, path: Path) -> Result<u64, ObjectError> {
        let request = async {
            let head = GetOptions { head: true, ..GetOptions::default() };
            match self.store.get_opts(&path, head).await {
                // Only the body of a response says whether the object or the bucket is missing.
                Err(error) if matches!(response(&error), Some((400..=404, _))) => {}
                answered => return answered,
            }
            self.store.get_opts(&path, GetOptions::default().with_range(Some(0..1_u64))).await
        };
        Ok(self.send(Box::pin(request), false).await?.meta.size)
    }

    pub(crate) async fn list(&self, dir: Path) -> Result<Vec<String>, ObjectError> {
        let found = match self.send(self.store.list_with_delimiter(Some(&dir)), false).await {
            Err(ObjectError::NotFound) => return Err(self.explainer.bucket_taken_for_object()),
            found => found?,
        };
        let paths =
            found.objects.into_iter().map(|object| object.location).chain(found.common_prefixes);
        // A web console stores a folder as an empty object.
        let paths = paths.filter(|path| *path != dir);
        let mut names: Vec<_> =
            paths.filter_map(|path| path.filename().map(str::to_owned)).collect();
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    pub(crate) async fn delete(&self, path: Path) -> Result<(), ObjectError> {
        match self.send(Box::pin(self.store.delete(&path)), false).await {
            Err(ObjectError::NotFound) => Ok(()),
            deleted => deleted,
        }
    }

    /// Gets the credentials first, so that an error of their service is not taken for one of the bucket.
    async fn send<T>(
        &self,
        request: BoxFuture<'_, object_store::Result<T>>,
        is_conditional: bool,
    ) -> Result<T, ObjectError> {
        let used = self.store.credentials().get_credential().await;
        let used = used.map_err(|error| self.explainer.no_credentials(&error))?;
        request.await.map_err(|error| self.explainer.failure(&error, &used, is_conditional))
    }
}
