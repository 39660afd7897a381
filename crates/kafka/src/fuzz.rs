use crate::Kafka;
use crate::fetch_loop::end_in;

#[test]
fn brokers_are_read_as_they_are_shown() {
    catga_fuzz::target!(5_000, 64, |input: &[u8]| {
        let kafka = Kafka::new(String::from_utf8_lossy(input));
        let shown = kafka.to_string();
        assert!(!shown.contains('@'), "{shown}");
        if kafka.config(&[]).is_ok() {
            assert_eq!(Kafka::new(&shown).to_string(), shown);
        }
    });
}

#[test]
fn the_end_of_a_partition_is_read_from_its_text() {
    catga_fuzz::target!(2_000, 64, |input: &[u8]| {
        let (end, rest) = (input.len() as u64, String::from_utf8_lossy(input));
        assert_eq!(end_in(&format!("end of partition at offset {end} {rest}")), end);
        assert!(end_in(&rest) == 0 || rest.contains(" at offset "));
    });
}
