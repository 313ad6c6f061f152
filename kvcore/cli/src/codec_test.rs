use kvcore::api::limits;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn pair(key: &[u8], value: &[u8]) -> Pair {
    let key = Bytes::copy_from_slice(key);
    let value = Bytes::copy_from_slice(value);
    Pair { key, value, revision: 7 }
}

fn written(format: Format, key: &[u8], value: &[u8]) -> String {
    let mut text = Vec::new();
    format.write(&pair(key, value), false, &mut text).unwrap();
    String::from_utf8(text).unwrap()
}

fn read(format: Format, line: &str) -> Result<(Vec<u8>, Vec<u8>), String> {
    format.read(line.as_bytes()).map(|record| (record.key.to_vec(), record.value.to_vec()))
}

/// Generates arbitrary bytes, bytes that are special in the line formats, or valid UTF-8.
fn bytes(min_len: usize) -> impl Strategy<Value = Vec<u8>> {
    let special = prop::sample::select(b"\t\n\r\\tnx0\"{}\0\x7f\xc3\xa4\xf0\x9f\xff".to_vec());
    prop_oneof![
        vec(any::<u8>(), min_len..200),
        vec(special, min_len..200),
        vec(any::<char>(), min_len..50)
            .prop_map(|text| text.iter().collect::<String>().into_bytes()),
    ]
}

proptest! {
    #[test]
    fn arbitrary_bytes_round_trip(key in bytes(1), value in bytes(0)) {
        for format in [Format::Tsv, Format::Json] {
            let text = written(format, &key, &value);
            let line = text.strip_suffix('\n').unwrap();
            prop_assert!(!line.contains('\n'), "{line}");
            prop_assert_eq!(read(format, line), Ok((key.clone(), value.clone())));
        }
    }

    #[test]
    fn any_line_is_read_or_refused(line in bytes(0)) {
        for format in [Format::Tsv, Format::Json] {
            if let Ok(record) = format.read(&line) {
                let text = written(format, &record.key, &record.value);
                prop_assert_eq!(format.read(text.trim_end_matches('\n').as_bytes()), Ok(record));
            }
        }
    }
}

#[test]
fn lines_have_the_documented_format() {
    let tsv = |key: &[u8], value: &[u8]| written(Format::Tsv, key, value);
    assert_eq!(tsv(b"a", b"1"), "a\t1\n");
    assert_eq!(tsv(b"a\tb\nc\\d\re", b""), "a\\tb\\nc\\\\d\re\t\n");
    assert_eq!(tsv("ä\u{1f600}".as_bytes(), b"x\xff\xc3(\0"), "ä\u{1f600}\tx\\xff\\xc3(\0\n");

    let json = |key: &[u8], value: &[u8]| written(Format::Json, key, value);
    assert_eq!(json(b"a", b"1\n"), "{\"key\":\"a\",\"value\":\"1\\n\",\"revision\":7}\n");
    assert_eq!(
        json(b"\xff", b"\xfe\xff"),
        "{\"key_base64\":\"/w==\",\"value_base64\":\"/v8=\",\"revision\":7}\n"
    );
}

#[test]
fn a_dump_escapes_carriage_returns_and_a_leading_byte_order_mark() {
    let mut text = b"earlier\r".to_vec();
    let pair = pair("\u{feff}a\u{feff}".as_bytes(), b"\r1\r");
    Format::Tsv.write_with_ttl(&pair, None, &mut text).unwrap();
    assert_eq!(text, "earlier\r\\xef\\xbb\\xbfa\u{feff}\t\\x0d1\\x0d\n".as_bytes());
}

#[test]
fn keys_only_omits_the_value() {
    let key_only = |format: Format| {
        let mut text = Vec::new();
        format.write(&pair(b"a\t", b""), true, &mut text).unwrap();
        String::from_utf8(text).unwrap()
    };
    assert_eq!(key_only(Format::Tsv), "a\\t\n");
    assert_eq!(key_only(Format::Json), "{\"key\":\"a\\t\",\"revision\":7}\n");
}

#[test]
fn errors_describe_the_invalid_line() {
    for (line, word) in [
        ("", "no tab"),
        ("key", "no tab"),
        ("a\tb\tc", "more than one tab"),
        ("a\tb\t5", "more than one tab"),
        ("a\\q\tb", "backslash"),
        ("a\tb\\", "backslash"),
        ("a\t\\x", "backslash"),
        ("a\t\\xf", "backslash"),
        ("a\t\\xfg", "backslash"),
        ("a\t\\x+f", "backslash"),
        ("\tb", "key is empty"),
    ] {
        let error = read(Format::Tsv, line).unwrap_err();
        assert!(error.contains(word), "{line:?}: {error}");
    }
    for (line, word) in [
        ("", "column 0"),
        ("{\"key\":\"a\",\"value\":\"b\"", "column 22"),
        ("{\"key\":\"a\"}", "neither value nor value_base64"),
        ("{\"value\":\"a\"}", "neither key nor key_base64"),
        ("{\"key\":\"a\",\"key_base64\":\"YQ==\",\"value\":\"\"}", "both key and key_base64"),
        ("{\"key\":\"a\",\"value_base64\":\"b\"}", "value_base64 is not in base64"),
        ("{\"key\":\"a\",\"value\":1}", "string"),
        ("{\"key\":\"a\",\"value\":\"\",\"ttl\":1}", "`ttl`"),
        ("{\"key\":\"\",\"value\":\"\"}", "key is empty"),
        ("{\"key\":\"a\",\"value\":\"\"}{", "trailing"),
    ] {
        let error = read(Format::Json, line).unwrap_err();
        assert!(error.contains(word), "{line:?}: {error}");
        assert!(!error.contains("line 1"), "{line:?}: {error}");
    }
    let error = Format::Tsv.read(b"a\t\xff").unwrap_err();
    assert!(error.contains("invalid UTF-8 at byte 3"), "{error}");
    let long = format!("{}\tb", "k".repeat(limits::KEY_BYTES + 1));
    assert!(read(Format::Tsv, &long).unwrap_err().contains("limit=`16384`"));
}

#[test]
fn a_revision_may_be_left_out() {
    let line = "{\"value\":\"1\",\"key\":\"a\"}";
    assert_eq!(read(Format::Json, line), Ok((b"a".to_vec(), b"1".to_vec())));
    assert_eq!(read(Format::Tsv, "\\x41\\xFf\t"), Ok((b"A\xff".to_vec(), Vec::new())));
}

#[test]
fn a_ttl_is_an_extra_field_in_whole_milliseconds() {
    let line = |format: Format, ttl| {
        let mut text = Vec::new();
        format.write_with_ttl(&pair(b"a", b"1"), ttl, &mut text).unwrap();
        String::from_utf8(text).unwrap()
    };
    let ttl = Some(Duration::from_micros(1_500_001));
    assert_eq!(line(Format::Tsv, ttl), "a\t1\tttl_ms=1501\n");
    assert_eq!(
        line(Format::Json, ttl),
        "{\"key\":\"a\",\"value\":\"1\",\"revision\":7,\"ttl_ms\":1501}\n"
    );
    for format in [Format::Tsv, Format::Json] {
        let loaded = |ttl| format.read(line(format, ttl).trim_end().as_bytes()).unwrap().ttl;
        assert_eq!(loaded(ttl), Some(Duration::from_millis(1501)));
        assert_eq!(loaded(Some(Duration::ZERO)), Some(Duration::from_millis(1)));
        assert_eq!(loaded(None), None);
        assert_eq!(line(format, None), written(format, b"a", b"1"));
    }
}

#[test]
fn an_invalid_ttl_is_refused() {
    for ttl in ["0", "-1", "1.5", "\"NaN\"", "18446744073709551615"] {
        let json = format!("{{\"key\":\"a\",\"value\":\"\",\"ttl_ms\":{ttl}}}");
        for (format, line) in [(Format::Json, json), (Format::Tsv, format!("a\t\tttl_ms={ttl}"))] {
            let error = read(format, &line).unwrap_err();
            assert!(error.contains("ttl"), "{line}: {error}");
        }
    }
}
