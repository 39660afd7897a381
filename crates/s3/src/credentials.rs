//! Chooses the source of credentials.
//!
//! `object_store` asks the metadata service of the instance whenever another source is missing or incomplete. On other
//! machines that ends in a timeout, which names no cause. So it gets exactly one complete source, or is not built.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

use crate::options::{OptionError, S3};

const MISSING: &str = "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the \
                       container a role, or set AWS_EC2_METADATA_DISABLED=false for the role of an EC2 instance. \
                       Profiles in ~/.aws are not read";

/// The name of each source and the variables that it needs, in the order of the tools of AWS.
const SOURCES: [(&str, &[(&str, Key)]); 4] = [
    (
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        &[("AWS_ACCESS_KEY_ID", Key::AccessKeyId), ("AWS_SECRET_ACCESS_KEY", Key::SecretAccessKey)],
    ),
    (
        WEB_IDENTITY,
        &[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
            ("AWS_ROLE_ARN", Key::RoleArn),
        ],
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri)],
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        &[
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
        ],
    ),
];

const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN";

/// Each has an effect only with its source.
const OPTIONAL: [(&str, Key); 3] = [
    ("AWS_SESSION_TOKEN", Key::Token),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

/// Returns a builder with credentials, and the name of their source for messages.
pub(crate) fn choose(options: &S3) -> Result<(AmazonS3Builder, &'static str), OptionError> {
    let mut builder = AmazonS3Builder::new();
    if let Some((id, secret)) = &options.access_key {
        return Ok((
            builder.with_access_key_id(id).with_secret_access_key(secret),
            "`S3::credentials`",
        ));
    }
    for (name, key) in OPTIONAL {
        if let Some(value) = options.secret(name)? {
            builder = builder.with_config(key, value);
        }
    }
    for (source, needed) in SOURCES {
        let Some((set, _)) = needed.iter().find(|(name, _)| options.variables.is_set(name)) else {
            continue;
        };
        for &(name, key) in needed {
            let value = options.secret(name)?.ok_or_else(|| format!("{set} also needs {name}"))?;
            builder = builder.with_config(key, value);
        }
        if source == WEB_IDENTITY
            && let Some(url) = options.endpoint_in("AWS_ENDPOINT_URL_STS")?
        {
            builder = builder.with_config(Key::StsEndpoint, url);
        }
        return Ok((builder, source));
    }
    match options.switch("AWS_EC2_METADATA_DISABLED")? {
        Some(false) => Ok((builder, "the role of the instance")),
        _ => Err(MISSING.into()),
    }
}
