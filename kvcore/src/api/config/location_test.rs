use std::time::Duration;

use kvcore_types::Kind;

use super::*;
use crate::api::{Client, ClientOptions};

#[test]
fn a_location_is_a_directory_or_endpoints() {
    let directory = |path: &str| Address::Directory(path.into());
    let endpoints = |list: &str| Address::Endpoints(list.into());
    for (text, address) in [
        ("a:1,b:2", endpoints("a:1,b:2")),
        ("data", endpoints("data")),
        (" DistKV://a:1,[::1]:2/?\n", endpoints("a:1,[::1]:2")),
        ("/var/a%20b,c#d", directory("/var/a%20b,c#d")),
        ("~/data", directory("~/data")),
        ("distkv:///var/a%20b%3F", directory("/var/a b?")),
        ("distkv://./data", directory("./data")),
    ] {
        assert_eq!(Location::parse(text).unwrap().address, address, "{text}");
    }
}

#[test]
fn url_settings_override_the_given_ones() {
    let mut settings = Settings::default();
    settings.set("timeout", "9").unwrap();
    settings.set("tls_key", "key").unwrap();
    let location = Location::parse("distkv://a:1?timeout=250ms&tls_ca=/a%26b+c&token=t").unwrap();
    location.apply(&mut settings).unwrap();
    assert_eq!(settings.client.timeout, Duration::from_millis(250));
    assert_eq!(settings.client.tls.ca, Some("/a&b+c".into()));
    assert_eq!(settings.client.tls.key, Some("key".into()));
    assert_eq!(settings.client.token.as_deref(), Some("t"));
}

#[test]
fn an_error_names_the_cause_and_not_the_token() {
    for (text, cause) in [
        ("distkv://?token=S3CRET", "names no store"),
        ("distkv://a?token=S3CRET", "HOST:PORT"),
        ("distkv://a:1?token=S3CRET", "only sent over TLS"),
        ("distkv://user:S3CRET@a:1", "?token="),
        ("distkv://a:1&token=S3CRET", "follow a `?`"),
        ("distkv://a:1/S3CRET", "no path"),
        ("distkv://a:1#S3CRET", "%23"),
        ("distkv://a:1?S3CRET", "NAME=VALUE"),
        ("distkv://a:1?S3CRET=1", "unknown setting"),
        ("distkv://a:1?tokn=S3CRET", "`tokn`"),
        ("distkv://a:1?zone=z&token=S3CRET", "`zone`"),
        ("distkv://a:1?tls_ca=ca;token=S3CRET", "separate settings"),
        ("distkv://a:1?tls_ca=&token=S3CRET", "is empty"),
        ("distkv://a:1?timeout=S3CRET", "seconds"),
        ("distkv://a:1?token=S3CRET&token=S3CRET", "twice"),
        ("distkv://a:1?token=S3CRET%ff", "UTF-8"),
        ("distkv:///dev/null/d?token=S3CRET", "unknown setting"),
        ("/dev/null/d?token=S3CRET", "takes no settings"),
        ("a:1?token=S3CRET", "distkv://"),
        ("distkv:/a:1,b:2?token=S3CRET", "HOST:PORT"),
        ("redis://:S3CRET@a:1", "distkv://"),
        ("distkv://a:1?secret=S3CRET", "secret_file=FILE"),
        ("distkv:///dev/null/d?secret=S3CRET==", "secret_file=FILE"),
        ("distkv://a:1?secret_file=S3CRET-or/rather-something-as-long-as-one", "not shown"),
        ("data", "./"),
    ] {
        let Err(error) = Client::connect(text, ClientOptions::default()).wait() else {
            panic!("{text} was accepted");
        };
        assert_eq!(error.kind(), Kind::InvalidArgument, "{text}");
        assert!(error.message().contains(cause), "{text}: {error}");
        assert!(!format!("{error} {error:?}").contains("S3CRET"), "{text}: {error}");
    }
}

#[test]
fn a_misplaced_token_or_address_is_refused() {
    let token = format!("dkv_0123_{}", "ab".repeat(32));
    let cause = |text: &str| Location::parse(text).err().unwrap().to_string();
    for start in ["", "a:1/", "distkv://a:1,", "distkv://a:1?tls_ca=ca%26token%3D", "/data/"] {
        let cause = cause(&format!("{start}{token}"));
        assert!(cause.contains("misplaced") && !cause.contains("abab"), "{cause}");
    }
    for text in ["distkv:///a:1", "//a:1,b:2", "./a,./b", "./a,b:2"] {
        assert!(cause(text).contains("two slashes"), "{text}");
    }
    for text in ["/srv/site/distkv://a:1", "./distkv:/a:1", "distkv:///srv/site/distkv%3A/a%3A1"] {
        assert!(cause(text).contains("joined"), "{text}");
    }
    assert!(cause("distkv://a:1?token=t,b:2").contains("all addresses"));
    for text in ["/data/12:30", "/dkv_data", "distkv:///a%3A1"] {
        assert!(Location::parse(text).unwrap().directory().is_some(), "{text}");
    }
}

#[test]
fn a_generated_secret_is_refused_anywhere() {
    let secret = crate::api::new_secret().unwrap();
    for start in ["", "a:1,", "distkv://a:1?token=", "distkv:///d?secret_file=", "./"] {
        let cause = Location::parse(&format!("{start}{secret}")).err().unwrap().to_string();
        assert!(cause.contains("secret_file=FILE") && !cause.contains(&secret[4..]), "{cause}");
    }
}

#[test]
fn a_location_knows_whether_its_node_is_ephemeral() {
    let service = "peers=a:1&cluster_name=shop&archive=/archive";
    for query in ["", "ephemeral=true", service, "peers=a:1&ephemeral=false", "join=a:1"] {
        let location = Location::parse(&format!("distkv:///d?secret_file=s&{query}")).unwrap();
        let mut settings = Settings::default();
        location.apply(&mut settings).unwrap();
        assert_eq!(location.is_ephemeral(), settings.store_config().unwrap().ephemeral, "{query}");
    }
}
