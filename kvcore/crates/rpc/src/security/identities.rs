//! The operator's mapping from subject alternative names (SANs) to users.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kvcore_types::Result;
use kvcore_types::access::check_name;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::pem::{invalid, invalid_because};

/// User names by SAN. A SAN is written as openssl prints it, such as `URI:spiffe://example.org/web`.
#[derive(Debug, Default)]
pub(super) struct Identities(BTreeMap<String, String>);

impl Identities {
    pub(super) fn parse(path: &Path, contents: Option<&[u8]>) -> Result<Identities> {
        let Some(json) = contents else { return Ok(Identities::default()) };
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let problem = r#"the identities must be a JSON object in UTF-8, such as {"URI:spiffe://example.org/web": "web"}"#;
        let users: BTreeMap<String, String> =
            serde_json::from_slice(json).map_err(invalid_because(path, problem))?;
        for (name, user) in &users {
            if !matches!(name.split_once(':'), Some(("URI" | "DNS" | "email", _))) {
                let error = invalid(path, "an identity must start with URI:, DNS: or email:");
                return Err(error.with("identity", name.escape_debug()));
            }
            check_name(user)
                .map_err(invalid_because(path, "an identity maps to an invalid user name"))?;
        }
        Ok(Identities(users))
    }

    /// The users that a certificate's SANs map to.
    pub(super) fn users(&self, certificate: &X509Certificate<'_>) -> BTreeSet<&str> {
        let extension = certificate.subject_alternative_name().ok().flatten();
        let names = extension
            .iter()
            .flat_map(|extension| &extension.value.general_names)
            .filter_map(|name| match name {
                GeneralName::URI(uri) => Some(format!("URI:{uri}")),
                GeneralName::DNSName(host) => Some(format!("DNS:{host}")),
                GeneralName::RFC822Name(address) => Some(format!("email:{address}")),
                _ => None,
            });
        names.filter_map(|name| self.0.get(&name).map(String::as_str)).collect()
    }
}
