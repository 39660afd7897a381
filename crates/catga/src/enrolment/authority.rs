use std::path::PathBuf;
use std::time::Duration;

use catga_raft::{certificates_in, read_pem};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair,
    PublicKeyData, SanType, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::EndEntityCert;

use super::certificate::{NodeKey, check};
use super::{IssueCertificate, IssuedCertificate};
use crate::Timestamp;
use crate::backend::certificate_name;
use crate::host::Files;

/// How far a certificate is backdated, to tolerate clock skew.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);

/// The maximum validity, which keeps the expiry within the dates that a certificate can contain.
const VALID_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// The maximum length of the subject name. Peers ignore the subject.
const SUBJECT_CHARS: usize = 64;

/// The files of the CA, on a node that signs certificates.
#[derive(Clone, Debug)]
pub(super) struct Authority {
    pub(super) ca: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) valid_for: Duration,
}

/// The loaded CA. It is dropped after one request, so that the private key does not stay in memory.
pub(super) struct Signer {
    ca: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    valid_for: Duration,
}

impl Authority {
    /// Loads the CA.
    ///
    /// # Errors
    /// When a file is missing or invalid, or the key belongs to no certificate.
    pub(super) fn open(&self, files: &dyn Files) -> Result<Signer, String> {
        let is_not_set =
            |what: &str| format!("{what} is not set on this node: use a node where it is set");
        let key = self.key.as_ref().ok_or_else(|| is_not_set("CLUSTER_TLS_CA_KEY"))?;
        let ca = self.ca.as_ref().ok_or_else(|| is_not_set("CLUSTER_TLS_CA"))?;
        let pem = String::from_utf8(read_pem(files, key)?).unwrap_or_default();
        // The error of the parser is dropped: it quotes the file.
        let pair = KeyPair::from_pem(&pem)
            .map_err(|_| format!("{} has no private key in PEM (PKCS #8)", key.display()))?;
        let cas = certificates_in(&read_pem(files, ca)?, ca.display())?;
        // While a CA is being replaced, the file has two certificates.
        let spki = pair.subject_public_key_info();
        let subject = |ca: &CertificateDer<'_>| {
            let ca = EndEntityCert::try_from(ca).ok()?;
            (ca.subject_public_key_info().as_ref() == spki).then(|| ca.subject().to_vec())
        };
        let found = cas.iter().find_map(|ca| Some((ca.clone(), subject(ca)?)));
        let (ca, subject) = found.ok_or_else(|| {
            let ca = ca.display();
            let key = key.display();
            format!("the key in {key} belongs to no certificate in {ca}")
        })?;
        let mut params = CertificateParams::default();
        params.distinguished_name = super::ca_name::read(&subject)?;
        Ok(Signer { ca, issuer: Issuer::new(params, pair), valid_for: self.valid_for })
    }
}

impl Signer {
    /// Signs the certificate of a node in `cluster`. The serial number must be random.
    ///
    /// # Errors
    /// When the certificate cannot be created, or peers would reject it.
    pub(super) fn sign(
        &self,
        cluster: &str,
        request: &IssueCertificate,
        issued_at: Timestamp,
        serial: u128,
    ) -> Result<IssuedCertificate, String> {
        let now = Duration::from_millis(issued_at.as_millis());
        let not_after = now + self.valid_for.min(VALID_MAX);
        let uri = certificate_name(cluster, &request.name);
        let key = NodeKey(request.node_key);
        let params =
            params(&request.name, &uri, [now.saturating_sub(CLOCK_TOLERANCE), not_after], serial);
        let made = params.and_then(|params| params.signed_by(&key, &self.issuer));
        let made = made.map_err(|error| format!("cannot create a certificate: {error}"))?;
        check(&self.ca, made.der(), &uri, &key, UnixTime::since_unix_epoch(now))
            .map_err(|why| format!("peers would reject the new certificate: {why}"))?;
        let millis = u64::try_from(not_after.as_millis()).unwrap_or(u64::MAX);
        Ok(IssuedCertificate {
            ca: pem(&self.ca),
            certificate: made.pem(),
            issued_at,
            expires_at: Timestamp::from_millis(millis),
        })
    }
}

fn params(
    name: &str,
    uri: &str,
    [not_before, not_after]: [Duration; 2],
    serial: u128,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(1970, 1, 1) + not_before;
    params.not_after = date_time_ymd(1970, 1, 1) + not_after;
    params.distinguished_name = DistinguishedName::new();
    let subject: String = name.chars().take(SUBJECT_CHARS).collect();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.serial_number = Some(serial.to_be_bytes().to_vec().into());
    Ok(params)
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    use base64::Engine;

    let text = base64::engine::general_purpose::STANDARD.encode(certificate);
    let mut pem = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for line in text.as_bytes().chunks(64) {
        pem.push_str(std::str::from_utf8(line).expect("base64 is ASCII"));
        pem.push('\n');
    }
    pem.push_str("-----END CERTIFICATE-----\n");
    pem
}
