//! Google Cloud Storage.

use super::Cloud;
use super::tolerance::Connector;
use super::variables::Variables;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;

pub(super) struct Google(GoogleCloudStorageBuilder);

impl Cloud for Google {
    const PREFIX: &str = "GOOGLE_";
    const ADVICE: &str = "check the variables that start with GOOGLE_, and the bucket";

    fn configure(url: &str, variables: &Variables) -> Result<Self, String> {
        let mut builder = GoogleCloudStorageBuilder::new().with_url(url);
        for (key, value) in variables.settings(Self::PREFIX)? {
            builder = builder.with_config(key, value);
        }
        Ok(Google(builder))
    }

    fn endpoint(&self) -> Option<String> {
        self.0.get_config_value(&GoogleConfigKey::BaseUrl)
    }

    fn credentials(&self) -> String {
        use GoogleConfigKey::{
            ApplicationCredentials, BearerToken, ServiceAccount, ServiceAccountKey,
        };

        let keys = [BearerToken, ServiceAccount, ServiceAccountKey, ApplicationCredentials];
        match keys.iter().find(|key| self.0.get_config_value(key).is_some()) {
            Some(key) => key.as_ref().to_uppercase(),
            None => "the login of gcloud, or else the service account of the machine or the pod"
                .to_owned(),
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
