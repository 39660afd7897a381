use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use catga_host::tls_client::{TlsClient, explain};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

use super::certificate::{common_name, end_point_hash};
use super::revocations::Revocations;
use super::{Mode, TlsSettings};
use crate::server::{ConnectError, Socket};

/// The message `SSLRequest`: its length and its code.
const REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// Servers from version 17 on expect it.
const PROTOCOL: &[u8] = b"postgresql";

/// Begins TLS on sockets.
pub(crate) struct Tls {
    connector: TlsConnector,
}

/// A socket on which the login can begin.
pub(crate) struct Channel {
    pub(crate) socket: Socket,
    pub(crate) is_encrypted: bool,
    /// What SCRAM binds the login to, so that nobody can relay it.
    pub(crate) binding: Option<Vec<u8>>,
}

impl Channel {
    pub(crate) fn plain(socket: Socket) -> Self {
        Self { socket, is_encrypted: false, binding: None }
    }
}

impl Tls {
    /// Reads the certificates. Blocks.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub(crate) fn load(settings: &TlsSettings) -> Result<Self, String> {
        let identity =
            settings.identity.as_ref().map(|(certificate, key)| (&**certificate, &**key));
        let client = TlsClient::new().ca(settings.roots.as_deref()).identity(identity);
        let client = client.verify(settings.verify()).legacy_certificates().renewed();
        let mut config = client.load().map_err(|why| {
            if settings.has_key_password {
                format!("{why}; `sslpassword` is not supported: decrypt the key")
            } else {
                why
            }
        })?;
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.enable_sni = !settings.omits_name;
        Revocations::load(settings)?;
        Ok(Self { connector: Arc::new(config).into() })
    }

    /// Asks the server `host` at `address` for TLS. The channel is plain if it has none, and the mode permits that.
    pub(crate) async fn begin(
        &self,
        mut socket: Socket,
        (host, address): (&str, IpAddr),
        settings: &TlsSettings,
    ) -> Result<Channel, ConnectError> {
        if !settings.is_direct {
            socket.write_all(&REQUEST).await?;
            // One byte only: what follows it unencrypted must not pass for an answer of the server.
            match socket.read_u8().await? {
                b'S' => {}
                b'N' if settings.mode < Mode::Require => return Ok(Channel::plain(socket)),
                b'N' => return Err(ConnectError::Tls("server does not support TLS".to_owned())),
                _ => return Err(io::Error::other("it does not answer as PostgreSQL does").into()),
            }
        }
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            Err(_) if settings.mode < Mode::VerifyFull || settings.needs_common_name => {
                address.into()
            }
            Err(_) => return Err(ConnectError::Tls(format!("{host} is not a name of DNS"))),
        };
        let stream = self.connector.connect(name.clone(), socket).await.map_err(|error| {
            ConnectError::Tls(match error.kind() {
                io::ErrorKind::InvalidData => explain(&error).unwrap_or_else(|| error.to_string()),
                _ if settings.is_direct => {
                    format!("{error}; `sslnegotiation=direct` needs PostgreSQL 17")
                }
                _ => return error.into(),
            })
        })?;
        let binding = Self::check(stream.get_ref().1, (host, &name), settings);
        let binding = binding.map_err(ConnectError::Tls)?;
        Ok(Channel { socket: Box::new(stream), is_encrypted: true, binding })
    }

    /// Checks what the handshake has not checked, and returns the binding.
    fn check(
        connection: &ClientConnection,
        (host, name): (&str, &ServerName<'_>),
        settings: &TlsSettings,
    ) -> Result<Option<Vec<u8>>, String> {
        let chain = connection.peer_certificates().and_then(<[_]>::split_first);
        let (certificate, issuers) = chain.ok_or("the server has no certificate")?;
        if settings.needs_version_1_3
            && connection.protocol_version() != Some(ProtocolVersion::TLSv1_3)
        {
            return Err("the server lacks TLS 1.3, which `ssl_min_protocol_version` needs".into());
        }
        if settings.is_direct && connection.alpn_protocol() != Some(PROTOCOL) {
            return Err("the server does not confirm that it is PostgreSQL (ALPN)".into());
        }
        if settings.needs_common_name
            && !common_name(certificate)
                .is_some_and(|name| name.eq_ignore_ascii_case(host.as_bytes()))
        {
            return Err(format!("the certificate of the server is not valid for name {host}"));
        }
        // As in libpq, each connection reads the lists, since they expire.
        if let Some(revocations) = Revocations::load(settings)? {
            revocations.check(certificate, issuers, name)?;
        }
        Ok(end_point_hash(certificate))
    }
}
