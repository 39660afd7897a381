//! The options of a bucket, from code or from the variables of AWS.

use std::sync::Arc;
use std::time::Duration;

use catga_client::http::Uri;
use catga_client::is_loopback;
use catga_host::Environment;
use catga_journal::Backups;

use crate::address::{is_name, may_have_secret};
use crate::bucket::Bucket;

/// A wrong option or variable. Its text has no secret.
pub(crate) type OptionError = Box<dyn std::error::Error + Send + Sync>;

/// A place for [`Backups`] in a bucket of Amazon S3, or of a compatible store with conditional writes.
///
/// What the code does not set comes from the standard variables, such as `AWS_REGION` and `AWS_ACCESS_KEY_ID`. Nothing
/// connects before the first use, which also reports wrong options.
///
/// The variables come from the environment, not from `catga.toml`:
///
/// - Credentials are those of an access key, a web identity, the role of an ECS task, or EKS Pod Identity, in that
///   order. The role of an EC2 instance needs `AWS_EC2_METADATA_DISABLED=false`. Profiles in `~/.aws` are not read.
/// - `AWS_CA_BUNDLE` names your own CAs, `AWS_ALLOW_HTTP=true` allows `http://` to another machine, and `HTTPS_PROXY`
///   names a proxy.
/// - `AWS_REQUEST_CHECKSUM_CALCULATION=when_supported` adds checksums with SHA-256, as Amazon requires with Object
///   Lock. `AWS_CHECKSUM_ALGORITHM=crc64nvme` is the alternative.
/// - `AWS_SERVER_SIDE_ENCRYPTION` may be `AES256`, `aws:kms` or `aws:kms:dsse`. For a certain key in KMS, also set
///   `AWS_SSE_KMS_KEY_ID`, and perhaps `AWS_SSE_BUCKET_KEY_ENABLED=true`.
/// - `AWS_SERVER_SIDE_ENCRYPTION=sse-c` sends the key in `AWS_SSE_CUSTOMER_KEY_BASE64` with each request. Begin a new
///   prefix, since all its objects must have that key.
/// - `AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true` puts the name of the bucket before the host of the endpoint, unless it is
///   there already. The bucket stays in the path if the endpoint is `localhost` or an IP address, or if its name has a
///   dot, an underscore or a capital letter.
///
/// A node needs `s3:ListBucket` on the bucket, and `s3:GetObject`, `s3:PutObject` and `s3:DeleteObject` below the
/// prefix. A restore needs only the first two, and an archive also needs `s3:AbortMultipartUpload`. With a key in KMS,
/// writes need `kms:GenerateDataKey`, and reads need `kms:Decrypt`. The store must list an object as soon as it is
/// written.
///
/// With versioning, let a rule expire noncurrent versions. Otherwise removed backups stay, with the keys of erased
/// people, as they do under Object Lock. A lock counts from the upload of a file, and new backups share old files, so
/// extend the retention of current objects regularly. Catga reads only current versions: after an attack, make the good
/// versions current again before you restore.
///
/// A restore survives an outage of about two minutes, and may wait over an hour for a server that hangs. The tests get
/// the credentials of roles from a stub. Keys in KMS and the role of an ECS task have not been tried.
///
/// ```
/// use catga_journal::Backups;
/// use catga_s3::S3;
///
/// # let id = "id";
/// # let secret = "secret";
/// let bucket = S3::new("s3://backups/shop").endpoint("https://s3.example.com").credentials(id, secret);
/// let backups = Backups::from(bucket).keep(30);
/// ```
#[derive(Clone)]
#[must_use = "it does nothing until it becomes `Backups`"]
pub struct S3 {
    pub(crate) url: String,
    endpoint: Option<String>,
    region: Option<String>,
    pub(crate) access_key: Option<(String, String)>,
    pub(crate) timeout: Duration,
    pub(crate) variables: Environment,
}

impl S3 {
    /// The objects below `url`, which is `s3://BUCKET/PREFIX`. The bucket must exist.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            endpoint: None,
            region: None,
            access_key: None,
            timeout: Duration::from_secs(30),
            variables: Environment::of_process(),
        }
    }

    /// Sets the URL of the server, in place of `AWS_ENDPOINT_URL`. It may use `http`. The default is Amazon's.
    pub fn endpoint(self, url: impl Into<String>) -> Self {
        Self { endpoint: Some(url.into()), ..self }
    }

    /// Sets the region, in place of `AWS_REGION`. The default is `us-east-1`.
    pub fn region(self, region: impl Into<String>) -> Self {
        Self { region: Some(region.into()), ..self }
    }

    /// Sets an access key, in place of all credentials in the variables.
    pub fn credentials(self, key_id: impl Into<String>, secret: impl Into<String>) -> Self {
        Self { access_key: Some((key_id.into(), secret.into())), ..self }
    }

    /// Limits the time of one request. An upload gets a further second for each 128 KiB, and a download four times the
    /// limit. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Reads these variables in place of those of the process.
    pub fn variables(self, variables: Environment) -> Self {
        Self { variables, ..self }
    }

    /// Backups in this bucket, with the other options of `backups`.
    #[doc(hidden)]
    pub fn with_options_of(self, backups: Backups) -> Backups {
        let shown = if may_have_secret(&self.url) { "s3://(hidden)" } else { self.url.as_str() };
        let backups = backups.with_dir(shown.into());
        backups.in_objects(Arc::new(Bucket::new(self)))
    }

    pub(crate) fn chosen_region(&self) -> Result<String, OptionError> {
        let region = match &self.region {
            Some(region) => Some(region.clone()),
            None => self.variables.text(self.first_set("AWS_REGION", "AWS_DEFAULT_REGION"))?,
        };
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !is_name(&region) {
            return Err(format!(
                "`{region}` is not a region, such as eu-west-1: correct AWS_REGION"
            )
            .into());
        }
        Ok(region)
    }

    /// None for Amazon's.
    pub(crate) fn chosen_endpoint(&self) -> Result<Option<String>, OptionError> {
        let Some(url) = &self.endpoint else { return self.endpoint_in("AWS_ENDPOINT_URL_S3") };
        parse_endpoint("the endpoint", url)?;
        Ok(Some(url.clone()))
    }

    /// The URL in the variable of one service, or else in that of all services.
    pub(crate) fn endpoint_in(&self, name: &'static str) -> Result<Option<String>, OptionError> {
        let name = self.first_set(name, "AWS_ENDPOINT_URL");
        let Some(url) = self.secret(name)? else { return Ok(None) };
        let parsed = parse_endpoint(name, &url)?;
        let is_exposed = parsed.scheme_str() == Some("http") && !is_loopback(&parsed);
        if is_exposed && self.switch("AWS_ALLOW_HTTP")? != Some(true) {
            let advice = "use https, or set AWS_ALLOW_HTTP=true if you trust the network";
            return Err(format!("{name} is {url}, which is not encrypted: {advice}").into());
        }
        Ok(Some(url))
    }

    /// A blank variable counts as unset, as for the tools of AWS.
    pub(crate) fn secret(&self, name: &'static str) -> Result<Option<String>, OptionError> {
        Ok(if self.variables.is_set(name) { self.variables.secret(name)? } else { None })
    }

    pub(crate) fn switch(&self, name: &'static str) -> Result<Option<bool>, OptionError> {
        let parsed = self.variables.text(name)?.map(|text| text.to_lowercase().parse::<bool>());
        parsed.transpose().map_err(|_| format!("{name} must be true or false").into())
    }

    fn first_set(&self, first: &'static str, second: &'static str) -> &'static str {
        if self.variables.is_set(first) { first } else { second }
    }
}

impl From<S3> for Backups {
    fn from(bucket: S3) -> Self {
        bucket.with_options_of(Self::new(""))
    }
}

catga_host::debug_fields!(S3 { region, timeout, .. });

fn parse_endpoint(name: &str, url: &str) -> Result<Uri, String> {
    let is_plain = !may_have_secret(url) && !url.contains('#');
    let parsed = if is_plain { url.parse::<Uri>().ok() } else { None };
    parsed.filter(|url| matches!(url.scheme_str(), Some("http" | "https"))).ok_or_else(|| {
        format!(
            "{name} must be a URL such as https://s3.example.com, without credentials or a query"
        )
    })
}
