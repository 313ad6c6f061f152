use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use kvcore::api::{Kind, Pair};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::codec::{BOM, Format, LINE_BYTES, Record};
use crate::fuzzing::{dump, load};

const USERS: [(&str, &str); 2] = [("user/1", "Ada"), ("user/2", "Bö")];

fn records(pairs: &[(&str, &str)]) -> Vec<Record> {
    pairs.iter().map(|(key, value)| Record::new(key.to_string(), value.to_string())).collect()
}

fn flags(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Checks the pairs, and that there is one warning with each of these texts and no other. Returns the format.
#[track_caller]
fn reads(
    line: &str,
    input: impl AsRef<[u8]>,
    pairs: &[(&str, &str)],
    warnings: &[&str],
) -> &'static str {
    let text = input.as_ref().escape_ascii().to_string();
    let (parsed, format) = load(&flags(line), input.as_ref());
    let format = format.unwrap_or_else(|error| panic!("{text}: {error}"));
    assert_eq!(parsed.records, records(pairs), "{text}");
    assert_eq!(parsed.warnings.len(), warnings.len(), "{text}: {:?}", parsed.warnings);
    for (warning, expected) in parsed.warnings.iter().zip(warnings) {
        assert!(warning.contains(expected), "{text}: {warning}");
    }
    format
}

/// Checks the error, and returns the number of records before it.
#[track_caller]
fn refuses(line: &str, input: impl AsRef<[u8]>, words: &[&str]) -> usize {
    let text = input.as_ref().escape_ascii().to_string();
    let (parsed, format) = load(&flags(line), input.as_ref());
    let error = format.expect_err(&text);
    assert_eq!(error.kind(), Kind::InvalidArgument, "{text}: {error}");
    for word in words {
        assert!(error.message().contains(word), "{text}: expected {word} in: {error}");
    }
    parsed.records.len()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn every_format_is_detected_however_the_file_was_saved() {
    for (format, clean) in [
        ("tsv", "user/1\tAda\nuser/2\tBö\n"),
        ("tsv", "user/1\tAda\t\t\n\t\t\t\nuser/2\tBö\t\t\n"),
        ("csv", "user/1,Ada\nuser/2,Bö\n"),
        ("csv", "\"user/1\";\"Ada\";;\n;;;\nuser/2;Bö;;\n"),
        ("json", "{\"key\":\"user/1\",\"value\":\"Ada\"}\n{\"key\":\"user/2\",\"value\":\"Bö\"}\n"),
        (
            "json",
            "{\n\t\"key\": \"user/1\",\n\t\"value\": \"Ada\"\n}\n{\"key\":\"user/2\",\n\"value\":\"Bö\"}\n",
        ),
        (
            "json",
            "[{\"key\":\"user/1\",\"value\":\"Ada\"},{\"key\":\"user/2\",\"value\":\"Bö\"}]\n",
        ),
        (
            "consul",
            "[\n\t{\n\t\t\"key\": \"user/1\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"QWRh\"\n\t},\n{\"key\":\"user/2\",\"flags\":0,\"value\":\"QsO2\"}]\n",
        ),
        (
            "etcd",
            "{\"header\":{\"revision\":3},\"kvs\":[{\"key\":\"dXNlci8x\",\"version\":1,\"value\":\"QWRh\"},{\"key\":\"dXNlci8y\",\"value\":\"QsO2\"}],\"count\":2}\n",
        ),
    ] {
        let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
        for input in [
            clean.into(),
            clean.trim_end_matches('\n').into(),
            format!("\n{clean}\n  \n").into(),
            format!("\u{feff}{clean}").into(),
            clean.replace('\n', "\r").into(),
            format!("{clean}\n").replace('\n', "\r\n").into(),
            utf16(&windows, u16::to_le_bytes),
            utf16(&windows, u16::to_be_bytes),
            windows.into_bytes(),
        ] {
            assert_eq!(reads("", &input, &USERS, &[]), format);
            assert_eq!(reads(&format!("--format={format}"), &input, &USERS, &[]), format);
        }
    }
}

#[test]
fn empty_inputs_have_no_records() {
    for input in ["", "\n", "\u{feff}", "[]", "[\n]\n", r#"{"header":{"revision":1}}"#] {
        reads("", input, &[], &[]);
    }
    for line in ["--header", "--format=tsv", "--format=csv", "--format=etcd", "--format=consul"] {
        reads(line, "", &[], &[]);
    }
}

#[test]
fn keys_that_begin_with_a_bracket_are_not_taken_for_json() {
    reads("", "[section]\t1\n", &[("[section]", "1")], &[]);
    reads("", "{user}:1\t1\n", &[("{user}:1", "1")], &[]);
    reads("a.csv", "[section],1\n", &[("[section]", "1")], &[]);
    reads("--format=tsv", "{\"key\":\"a\"}\t1\n", &[("{\"key\":\"a\"}", "1")], &[]);
    reads("dump.csv", r#"{"key":"a","value":"1"}"#, &[("a", "1")], &[]);
    refuses("", "{\"key\":\"a\"}\t1\n", &["--format tsv", "line=`1`"]);
    refuses("", "{'key': 'a', 'value': '1'}\n", &["key must be a string"]);
    refuses("a.json", "// exported, by hand\n", &["expected value"]);
    refuses("", "some words\n", &["cannot detect the format", "--format"]);
}

#[test]
fn all_lines_end_as_the_first_does() {
    let stripped = [("a", "1"), ("b", "2")];
    reads("--format=tsv", "a\t1\r\nb\t2\r\n", &stripped, &[]);
    reads("--cr=strip", "a\t1\r\nb\t2\n", &stripped, &[]);
    reads("--cr=keep", "a\t1\r\nb\t2\r\n", &[("a", "1\r"), ("b", "2\r")], &[]);
    for mixed in ["a\t1\r\nb\t2\n", "a\t1\nb\t2\r\n"] {
        for line in ["", "--format=tsv"] {
            assert_eq!(refuses(line, mixed, &["--cr strip", "--cr keep", "line=`2`"]), 1);
        }
    }
    let old_dump = "a\t\\xc3\\xa4\nb\t2\r\n";
    reads("", old_dump, &[("a", "ä"), ("b", "2\r")], &["line 2: a CR"]);
}

#[test]
fn a_byte_order_mark_is_data_only_with_a_flag() {
    reads("", "\u{feff}a\t1\n", &[("a", "1")], &[]);
    let twice = "\u{feff}a\t1\n\u{feff}b\t2\n";
    reads("--bom=keep", twice, &[("\u{feff}a", "1"), ("\u{feff}b", "2")], &[]);
    for input in [twice.to_owned(), twice.replace('\t', ",")] {
        refuses("", &input, &["concatenated", "--bom strip", "--bom keep", "line=`2`"]);
        reads("--bom=strip", &input, &[("a", "1"), ("\u{feff}b", "2")], &[]);
    }
}

#[test]
fn backslashes_and_quotes_in_tsv_need_a_flag_or_the_marks_of_a_dump() {
    for path in ["C:\\temp\\new", "logs\\new", "\\\\nas\\temp", "bin\\x86", "C:\\Users"] {
        let input = format!("a\t1\nb\t{path}\n");
        assert_eq!(refuses("", &input, &["--no-escapes", "--format tsv", "line=`2`"]), 1);
        reads("--no-escapes", &input, &[("a", "1"), ("b", path)], &[]);
    }
    reads("--format=tsv", "a\tb\\tc\n", &[("a", "b\tc")], &[]);
    reads("", "a\t\\xc3\\xa4\nb\t\"\\n\"\n", &[("a", "ä"), ("b", "\"\n\"")], &[]);
    refuses("--format=tsv", "a\tC:\\Users\n", &["--no-escapes"]);
    let quoted = "a\t\"x \"\"y\"\"\"\n";
    refuses("", quoted, &["--delimiter tab", "--format tsv"]);
    reads("--format=tsv", quoted, &[("a", "\"x \"\"y\"\"\"")], &[]);
    reads("--delimiter=tab", quoted, &[("a", "x \"y\"")], &[]);
    refuses("--format=tsv", "a,1\n", &["no tab", "--format csv"]);
    let (parsed, _) = load(&[], &b"a\t1\tttl_ms=1500\r\n"[..]);
    assert_eq!(parsed.records[0].ttl, Some(Duration::from_millis(1500)));
}

#[test]
fn csv_is_read_as_spreadsheets_write_it() {
    reads(
        "",
        "a,\"1,\r\n\"\"2\"\"\"\r\nb,\r\nc,C:\\new\r\n",
        &[("a", "1,\r\n\"2\""), ("b", ""), ("c", "C:\\new")],
        &[],
    );
    reads("", "a,{\"b\":1}\n", &[("a", "{\"b\":1}")], &[]);
    reads("", "a,\"x;y\"\n", &[("a", "x;y")], &[]);
    reads("", "a;1,5\nb;2\n", &[("a", "1,5"), ("b", "2")], &[]);
    for start in ["sep=;\r\n", "\u{feff}\"sep=;\"\n"] {
        reads("", format!("{start}a;1,5\n"), &[("a", "1,5")], &[]);
    }
    reads("", "sep=\t\n", &[("sep=", "")], &[]);
    reads("--delimiter=|", "a|1,5\n", &[("a", "1,5")], &[]);
    reads("", "a, 1\n", &[("a", " 1")], &["--trim"]);
    reads("--trim", "a , 1\n", &[("a", "1")], &[]);
    refuses("", "a;1,5\nb;2,5\n", &["ambiguous", "--delimiter ';'"]);
}

#[test]
fn a_csv_error_names_the_line_where_the_row_begins() {
    for newline in ["\n", "\r\n", "\r"] {
        for (row, word) in [
            ("c,\"open\nd,4\n", "not closed"),
            ("c,\"x\" y\n", "closing quote"),
            ("c\n", "one column"),
            ("c,3,4\n", "--key-column"),
            (",3\n", "key is empty"),
        ] {
            let text = format!("a,\"1\n1\"\n\nb,2\n{row}").replace('\n', newline);
            assert_eq!(refuses("", text, &[word, "line=`5`"]), 2);
        }
    }
}

#[test]
fn columns_are_selected_by_number_or_name() {
    for delimiter in [",", "\t"] {
        let table = "Users\n\nName,Age,ID\nAda,36,user/1\nBö,7,user/2\n".replace(',', delimiter);
        reads("--skip-rows=2 --key-column=id --value-column=Name", &table, &USERS, &[]);
        reads("--skip-rows=2 --header --key-column=3 --value-column=1", &table, &USERS, &[]);
        refuses("--key-column=id --value-column=Name", &table, &["--skip-rows", "line=`1`"]);
        refuses("--skip-rows=2 --header", &table, &["3 columns", "--key-column", "line=`4`"]);
        refuses("--skip-rows=2 --key-column=email", &table, &["no column `email`", "line=`3`"]);
        refuses("--skip-rows=3 --value-column=4", &table, &["no column 4", "line=`4`"]);
        refuses("--skip-rows=3 --key-column=2", &table, &["same column"]);
        refuses("--skip-rows=9", &table, &["fewer lines"]);
    }
    reads("--header", "Value,Key\nAda,user/1\n", &USERS[..1], &[]);
    refuses("--key-column=a", "a,a\n1,2\n", &["several columns"]);
    refuses("--value-column=2", "a,1,x\nb,1,5,x\n", &["4 columns instead of 3", "line=`2`"]);
    refuses("--header", "[]", &["only to TSV and CSV"]);
    refuses("--format=tsv --delimiter=;", "", &["only to CSV"]);
}

#[test]
fn a_likely_header_needs_a_flag() {
    for [key, value] in [["key", "value"], ["User ID", "Email"], ["name", "Ada"]] {
        for delimiter in [",", ";", "\t"] {
            let table = format!("{key}{delimiter}{value}\nx{delimiter}1\n");
            assert_eq!(refuses("", &table, &["--header", "--no-header", "line=`1`"]), 0);
            reads("--header", &table, &[("x", "1")], &[]);
            reads("--no-header", &table, &[(key, value), ("x", "1")], &[]);
        }
    }
    reads("--format=tsv", "api_key\tsecret\n", &[("api_key", "secret")], &["--no-header"]);
    refuses("--no-header --key-column=id", "id,name\n", &["needs a header"]);
}

#[test]
fn a_title_is_never_loaded_or_taken_for_the_header() {
    for delimiter in [",", ";", "\t"] {
        let table = |top: &str| format!("{top}\nuser/1,Ada\nuser/2,Bö\n").replace(',', delimiter);
        for title in ["Report", "Report,", "Users by name,"] {
            let input = table(&format!("{title}\nlogin,person"));
            for line in ["", "--header", "--key-column=login"] {
                assert_eq!(refuses(line, &input, &["--skip-rows", "line=`1`"]), 0);
            }
            reads("--skip-rows=1 --header", &input, &USERS, &[]);
        }
        for top in ["Users, May\nkey,value", "Users, May 2030\nlogin,person"] {
            assert_eq!(refuses("--header", table(top), &["title", "--skip-rows", "line=`2`"]), 0);
        }
        reads("--header", table("key,"), &USERS, &[]);
        reads("--header", table(",0"), &USERS, &[]);
    }
    refuses("--header --format=csv", "a|b\na|b\n", &["only one column"]);
}

#[test]
fn rows_below_a_header_are_never_dropped() {
    let table = "term,antonym\nhot,cold\nkey,value\n";
    refuses("--header", table, &["--no-header", "--skip-rows", "line=`3`"]);
    reads("--skip-rows=1 --no-header", table, &[("hot", "cold"), ("key", "value")], &[]);
    reads("--header", "key,value\nkey,value\n", &[("key", "value")], &[]);
}

#[test]
fn other_encodings_are_named_and_never_replaced() {
    let legacy = b"a,1\ncaf\xe9,\x80\n";
    assert_eq!(refuses("", legacy, &["--encoding windows-1252", "line=`2`"]), 1);
    reads("--encoding=windows-1252", legacy, &[("a", "1"), ("café", "€")], &[]);
    refuses("", b"[{\"key\":\"\xe9\",\"value\":\"\"}]", &["--encoding"]);
    let unmarked = utf16("user/1\tAda\n", u16::to_le_bytes);
    refuses("--format=tsv", &unmarked, &["--encoding utf-16le"]);
    refuses("", utf16("user/1,Ada\n", u16::to_be_bytes), &["--encoding utf-16be"]);
    reads("--encoding=utf-16le", &unmarked, &USERS[..1], &[]);
    reads("--encoding=utf-8", "a\0b\0\tc\0d\0\n", &[("a\0b\0", "c\0d\0")], &[]);
    let mut cut = utf16("\u{feff}a\t1\nb\t\u{1f600}", u16::to_le_bytes);
    cut.truncate(cut.len() - 2);
    assert_eq!(refuses("", cut, &["invalid UTF-16LE", "line=`2`"]), 1);
    refuses("", b"PK\x03\x04\x14\0\0\0\x08\0\xb5U", &["save a workbook as CSV"]);
    refuses("", b"\x1f\x8b\x08", &["zcat"]);
}

#[test]
fn a_json_error_names_the_field_and_the_line() {
    refuses("", "{\"key\":\"n\",\"value\":42}\n", &["`value`", "double quotes", "line=`1`"]);
    let array = "[\n{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":2,\"value\":\"\"}\n]";
    assert_eq!(refuses("", array, &["`key`", "double quotes", "line=`3`"]), 1);
    assert_eq!(refuses("", &array[..27], &["cut off"]), 1);
    refuses("", "[\n{\"key\":\"\",\"value\":\"\"}]", &["key is empty", "line=`2`"]);
    refuses("", r#"[["a","1"]]"#, &["an object with `key` and `value`"]);
    refuses("", r#"{"a":"1","b":"2"}"#, &["jq to_entries"]);
}

#[test]
fn etcd_exports() {
    let leased = r#"{"header":{},"kvs":[{"key":"YQ==","lease":7587},{"key":"Yg==","value":"MQ=="}],"count":2}"#;
    reads("", leased, &[("a", ""), ("b", "1")], &["lease"]);
    let page = r#"{"header":{},"kvs":[{"key":"YQ==","value":"MQ=="}],"more":true,"count":2}"#;
    assert_eq!(refuses("", page, &["incomplete", "--limit"]), 1);
    let last = r#"{"count":"1","kvs":[{"key":"Yg==","value":"Mg==","lease":"0"}]}"#;
    reads("", format!("{page}\n{last}\n"), &[("a", "1"), ("b", "2")], &[]);
    refuses("", r#"{"header":{},"count":2}"#, &["--count-only"]);
    reads("", r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#, &[("a", "")], &["--keys-only"]);
    reads("", r#"[{"key":"YQ==","create_revision":2,"value":"MQ=="}]"#, &[("a", "1")], &[]);
    refuses("", r#"{"kvs":[{"key":"user/1!"}]}"#, &["`key` is not base64"]);
}

#[test]
fn consul_exports() {
    let export = r#"[{"key":"dir/","flags":0,"value":""},{"key":"a","flags":0,"value":null},
        {"key":"b","flags":42,"value":"MQ==","namespace":"default"}]"#;
    reads("", export, &[("dir/", ""), ("a", ""), ("b", "1")], &["line 2: Consul's flags"]);
    reads("", r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ=="}]"#, &[("a", "1")], &[]);
    reads("--format=consul", r#"[{"key":"a","value":"MQ=="}]"#, &[("a", "1")], &[]);
    refuses("", r#"[{"key":"a","flags":0,"value":"plain text"}]"#, &["`value` is not base64"]);
    refuses("", r#"[{"key":"a","flags":0}]"#, &["missing field `value`"]);
}

#[test]
fn values_that_look_like_base64_need_a_format() {
    let object = |value: &str| format!(r#"{{"key":"a","value":"{value}"}}"#);
    // Text with and without padding, and binary data.
    for value in ["V2VsY29tZQ==", "QWRh", "/w=="] {
        for input in [object(value), format!("[{}]", object(value))] {
            assert_eq!(refuses("", &input, &["base64", "--format consul", "--format json"]), 0);
            reads("--format=json", &input, &[("a", value)], &[]);
        }
    }
    let lines = |values: [&str; 2]| values.map(object).join("\n");
    assert_eq!(refuses("", lines(["", "QWRh"]), &["base64", "line=`2`"]), 1);
    reads("", lines(["Wien", "1234"]), &[("a", "Wien"), ("a", "1234")], &[]);
    reads("", lines(["plain text", "QWRh"]), &[("a", "plain text"), ("a", "QWRh")], &[]);
    reads("", r#"{"key":"a","value":"QWRh","revision":1}"#, &[("a", "QWRh")], &[]);
}

#[test]
fn an_endless_record_is_an_error() {
    for start in ["a\t", "a,\"", "{\"key\":\""] {
        let mut endless = start.as_bytes().chain(io::repeat(b'x')).take(u64::MAX);
        assert_eq!(load(&[], &mut endless).1.unwrap_err().kind(), Kind::TooLarge, "{start}");
        assert!(u64::MAX - endless.limit() < LINE_BYTES as u64 + (1 << 20), "{start}");
    }
}

/// Bytes that mean something in one of the formats.
fn special_bytes(min_len: usize) -> impl Strategy<Value = Vec<u8>> {
    let parts =
        ["\t", "\n", "\r", "\\", "\"", "{", "[", ",", " ", "\u{feff}", "key", "value", "sep=", "a"];
    let part = prop_oneof![9 => prop::sample::select(parts.to_vec()).prop_map(|part| part.as_bytes().to_vec()), 1 => vec(any::<u8>(), 1)];
    vec(part, min_len..4).prop_map(|parts| parts.concat())
}

fn store() -> impl Strategy<Value = Vec<Record>> {
    let records = |pairs: BTreeMap<_, _>| {
        pairs.into_iter().map(|(key, value)| Record::new(key, value)).collect()
    };
    btree_map(special_bytes(1), special_bytes(0), 1..5).prop_map(records)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_dump_loads_exactly(records in store()) {
        for (format, line) in [(Format::Json, ""), (Format::Tsv, "--format=tsv")] {
            let (parsed, outcome) = load(&flags(line), dump(format, &records).unwrap().as_slice());
            prop_assert!(outcome.is_ok(), "{outcome:?}");
            prop_assert_eq!(&parsed.records, &records);
        }
    }

    #[test]
    fn unescaped_cr_and_bom_load_exactly_with_their_flags(records in store()) {
        let mut text = Vec::new();
        for Record { key, value, .. } in records.iter().cloned() {
            Format::Tsv.write(&Pair { key, value, revision: 1 }, false, &mut text).unwrap();
        }
        let (exact, _) = load(&flags("--format=tsv --cr=keep --bom=keep"), text.as_slice());
        prop_assert_eq!(&exact.records, &records);
        // Without the flags, only what is indistinguishable from a file saved on Windows may load differently.
        let (parsed, outcome) = load(&["--format=tsv"], text.as_slice());
        let has_marks = text.starts_with(BOM) || records[0].value.ends_with(b"\r");
        if parsed.records != records && !has_marks {
            let messages = format!("{outcome:?}");
            prop_assert!(messages.contains("--cr keep") || messages.contains("--bom keep"), "{messages}");
        }
    }

    #[test]
    fn quoted_csv_loads_exactly(pairs in vec(("k[a\",;\r\n ]{0,4}", "[a\",;\r\n ]{0,4}"), 1..5)) {
        let mut writer = ::csv::Writer::from_writer(Vec::new());
        pairs.iter().try_for_each(|(key, value)| writer.write_record([key, value])).unwrap();
        let (parsed, outcome) = load(&["--delimiter=,", "--no-header"], writer.into_inner().unwrap().as_slice());
        prop_assert!(outcome.is_ok(), "{outcome:?}");
        prop_assert_eq!(parsed.records, Vec::from_iter(pairs.into_iter().map(|(key, value)| Record::new(key, value))));
    }
}
