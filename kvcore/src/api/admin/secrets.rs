//! The health check that paces the replacement of a secret.

use kvcore_node::HealthReport;
use kvcore_rpc::{Certificates, message};
use kvcore_types::NodeId;

use crate::api::client::{Client, Target};
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// As [`health_report`](Client::health_report). If this client has a secret, each member with another list of
    /// secrets is a problem too. A program's own checks leave that out, since they would fail during every rotation.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    #[doc(hidden)]
    pub fn health_report_comparing_secrets(&self, options: CallOptions) -> Op<HealthReport> {
        let timeout = self.timeout(&options);
        let tls = self.origin().map(|origin| match &origin.target {
            Target::Cluster => origin.options.tls.clone(),
            Target::SharedStore(options) => options.tls.clone(),
        });
        self.start(move |client| async move {
            let certificates = Certificates::load(&tls.unwrap_or_default(), None).await?;
            let own = certificates.map(|loaded| loaded.secrets_hash()).filter(|hash| *hash != 0);
            let response = client.request(message::Check::default().into(), timeout).await?;
            let mut checked = message::Checked::try_from(response)?;
            if let Some(own) = own {
                let differing = checked.secrets.iter().filter(|loaded| loaded.hash != own);
                checked.problems.extend(differing.map(describe));
            }
            Ok(HealthReport::from(checked))
        })
    }
}

fn describe(loaded: &message::LoadedSecrets) -> String {
    format!(
        "node {} at {} has not loaded the list of secrets that this command was given; wait until the change reaches it, or give the command the nodes' list",
        NodeId(loaded.node),
        loaded.address
    )
}
