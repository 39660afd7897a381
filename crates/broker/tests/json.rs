//! The JSON bodies of messages.

use std::collections::BTreeMap;

use catga_broker::BrokerMessage;

#[test]
fn a_number_that_json_lacks_is_an_error() {
    let mut message = BrokerMessage::default();
    assert!(message.set_json(&Some(f64::INFINITY)).is_err());
    assert!(message.set_json(&BTreeMap::from([(1, vec![Ok::<_, ()>(0.0..f32::NAN)])])).is_err());
    message.set_json(&(None::<f64>, 0.5, 1_u128, "null")).expect("JSON");
    assert_eq!(message.body, r#"[null,0.5,1,"null"]"#);
}
