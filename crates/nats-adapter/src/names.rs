//! The names of streams and subjects. They are a format: existing journals and running nodes depend on them.

use catga_tape::{Address, InstanceId, StoreError};
use catga_vocabulary::NodeName;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const APPLICATION_BYTES_MAX: usize = 64;

/// A server closes the connection of a client whose protocol line exceeds 4 KiB (`max_control_line`). Escaping may
/// triple a name.
pub(crate) const NODE_NAME_BYTES_MAX: usize = 1024;

/// The bytes of a node's name that are escaped in a subject.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The name of an application, which is valid in the names of streams and as a token of subjects.
#[derive(Clone, Debug)]
pub(crate) struct Application(String);

/// A stream with its only subject.
#[derive(Clone, Debug)]
pub(crate) struct StreamName {
    pub(crate) stream: String,
    pub(crate) subject: String,
}

impl Application {
    pub(crate) fn new(name: &str) -> Result<Self, StoreError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if (1..=APPLICATION_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            return Ok(Self(name.to_owned()));
        }
        Err(StoreError::Unusable(format!(
            "{name:?} cannot name an application in NATS: set Catga__App to at most {APPLICATION_BYTES_MAX} \
             letters, digits, `-` and `_`"
        )))
    }

    /// The stream whose last message is the pointer.
    pub(crate) fn pointer(&self) -> StreamName {
        StreamName { stream: format!("CATGA_{self}"), subject: format!("catga.{self}.pointer") }
    }

    /// The stream whose last message names the store of the journal. No name of an application has a `+`.
    pub(crate) fn marker(&self) -> StreamName {
        StreamName { stream: format!("CATGA_{self}+store"), subject: format!("catga.{self}.store") }
    }

    pub(crate) fn tape(&self, incarnation: u64) -> StreamName {
        StreamName {
            stream: format!("CATGA_{self}_{incarnation:016x}"),
            subject: format!("catga.{self}.tape.{incarnation:016x}"),
        }
    }

    /// The subject at which all processes answer with their addresses.
    pub(crate) fn discovery(&self) -> String {
        format!("catga.{self}.nodes")
    }

    /// The subject of requests to one process.
    pub(crate) fn process(&self, address: &Address) -> String {
        format!("catga.{self}.node.{}", write_address(address))
    }
}

catga_host::format_as!(Display for Application, |application| "{}", application.0);

/// Writes `address` as two tokens of a subject.
pub(crate) fn write_address(address: &Address) -> String {
    match address.name.as_str() {
        // A token cannot be empty.
        "" => format!("%.{:016x}", address.life.0),
        name => format!("{}.{:016x}", utf8_percent_encode(name, ESCAPED), address.life.0),
    }
}

/// Parses the output of [`write_address`].
pub(crate) fn read_address(bytes: &[u8]) -> Option<Address> {
    let text = str::from_utf8(bytes).ok()?;
    let (name, instance) = text.split_once('.')?;
    let name = percent_decode_str(if name == "%" { "" } else { name }).decode_utf8().ok()?;
    let instance = InstanceId(u64::from_str_radix(instance, 16).ok()?);
    let address = Address { name: NodeName::new(&*name), life: instance };
    (name.len() <= NODE_NAME_BYTES_MAX && write_address(&address) == text).then_some(address)
}

/// Ends the subject on which a caller pings the nodes of a callee.
pub(crate) const PINGS: &str = ".nodes.ping";

/// The callee, if `subject` is that of a ping.
pub(crate) fn pinged_callee(subject: &str) -> Option<&str> {
    subject.strip_suffix(PINGS)?.split('.').nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_format() {
        let orders = Application::new("orders").expect("a name");
        assert_eq!(orders.pointer().stream, "CATGA_orders");
        assert_eq!(orders.tape(0x7f3a).stream, "CATGA_orders_0000000000007f3a");
        assert_eq!(orders.tape(0x7f3a).subject, "catga.orders.tape.0000000000007f3a");
        let address = Address { name: NodeName::new("a.b *"), life: InstanceId(1) };
        assert_eq!(orders.process(&address), "catga.orders.node.a%2Eb%20%2A.0000000000000001");
    }

    #[test]
    fn an_application_is_one_token() {
        for name in ["", "a.b", "a b", ">", "a/b", &"a".repeat(65)] {
            assert!(Application::new(name).is_err(), "{name}");
        }
    }
}
