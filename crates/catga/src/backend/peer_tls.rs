//! Applies the settings for TLS between peers, in a Raft cluster and on PostgreSQL.

use std::path::PathBuf;

use catga_config::{ClusterSettings, Setting};
#[cfg(feature = "tls")]
use catga_raft::Tls;

/// The files with the CAs, the certificate and the key.
pub(super) fn settings(cluster: &ClusterSettings) -> [&Setting<PathBuf>; 3] {
    [&cluster.tls_ca, &cluster.tls_cert, &cluster.tls_key]
}

/// Overrides the files of the program's TLS, and keeps its other options.
#[cfg(feature = "tls")]
pub(super) fn apply(tls: Option<Tls>, cluster: &ClusterSettings) -> Result<Option<Tls>, String> {
    let Some([ca, certificate, key]) = files(cluster)? else { return Ok(tls) };
    Ok(Some(match tls {
        Some(tls) => tls.at(ca, certificate, key),
        None => Tls::from_files(ca, certificate, key),
    }))
}

#[cfg(not(feature = "tls"))]
pub(super) fn reject(cluster: &ClusterSettings) -> Result<(), String> {
    let why = "this program was built without TLS: enable the feature `tls` of catga";
    files(cluster)?.map_or(Ok(()), |_| Err(cluster.tls_ca.error(why).to_string()))
}

fn files(cluster: &ClusterSettings) -> Result<Option<[PathBuf; 3]>, String> {
    let files = settings(cluster).map(Setting::get);
    let invalid: Vec<_> =
        files.iter().filter_map(|file| Some(file.as_ref().err()?.to_string())).collect();
    match files {
        [Ok(None), Ok(None), Ok(None)] => Ok(None),
        [Ok(Some(ca)), Ok(Some(certificate)), Ok(Some(key))] => Ok(Some([ca, certificate, key])),
        _ if !invalid.is_empty() => Err(invalid.join("; ")),
        _ => {
            let missing = settings(cluster).into_iter().filter(|file| !file.is_set());
            let missing: Vec<_> = missing.map(|file| file.variable()).collect();
            let are = if missing.len() == 1 { "is" } else { "are" };
            Err(format!(
                "TLS between peers needs three files: {} {are} not set",
                missing.join(" and ")
            ))
        }
    }
}
