//! Azure Storage, through its API for blobs.

use super::Cloud;
use super::tolerance::Connector;
use super::variables::Variables;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;

pub(super) struct Azure(MicrosoftAzureBuilder);

impl Cloud for Azure {
    const PREFIX: &str = "AZURE_";
    const ADVICE: &str =
        "check the variables that start with AZURE_, the account and the container";

    fn configure(url: &str, variables: &Variables) -> Result<Self, String> {
        // App Service and Container Apps name the service for managed identities in this variable.
        let identity = variables.settings("IDENTITY_ENDPOINT")?;

        let mut builder = MicrosoftAzureBuilder::new().with_url(url);
        for (key, value) in identity.into_iter().chain(variables.settings(Self::PREFIX)?) {
            builder = builder.with_config(key, value);
        }
        Ok(Azure(builder))
    }

    fn endpoint(&self) -> Option<String> {
        self.0.get_config_value(&AzureConfigKey::Endpoint)
    }

    fn credentials(&self) -> String {
        use AzureConfigKey::{
            AccessKey, ClientSecret, CredentialType, FederatedTokenFile, SasKey, Token, UseAzureCli,
        };

        let keys = [
            CredentialType,
            Token,
            AccessKey,
            FederatedTokenFile,
            ClientSecret,
            SasKey,
            UseAzureCli,
        ];
        match keys
            .iter()
            .find(|key| self.0.get_config_value(key).is_some_and(|value| value != "false"))
        {
            Some(key) => key.as_ref().to_uppercase(),
            None => "the managed identity of the machine".to_owned(),
        }
    }

    fn client(
        &self,
        options: ClientOptions,
        retry: RetryConfig,
        connector: Connector,
    ) -> object_store::Result<Arc<dyn ObjectStore>> {
        let builder = self.0.clone().with_client_options(options).with_retry(retry);
        Ok(Arc::new(builder.with_http_connector(connector).build()?))
    }
}
