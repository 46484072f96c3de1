//! The settings of TaskManagers in Kubernetes.

use std::fs::File;
use std::io::{Read, read_to_string};
use std::path::PathBuf;
use tidegate::config::Config;
use tidegate_cluster::orchestrator::{KubernetesApi, KubernetesSettings, PodTemplate};

/// The namespace of TaskManagers whose JobManager has no pod.
const DEFAULT_NAMESPACE: &str = "flink-cluster";

/// The size limit of a template. Kubernetes stores no larger objects.
const MAX_TEMPLATE_BYTES: u64 = 1 << 20;

/// Returns the API server that the configuration names, or else that of this pod.
pub(in crate::cluster) fn api(config: &Config) -> Result<KubernetesApi, String> {
    let mut api = match config.text("kubernetes.api") {
        Some(url) => KubernetesApi {
            url: url.trim_end_matches('/').to_owned(),
            token_file: config.text("kubernetes.token-file").ok_or("kubernetes.api needs kubernetes.token-file")?.into(),
            ca_file: config.text("kubernetes.ca-file").map(PathBuf::from),
            namespace: DEFAULT_NAMESPACE.to_owned(),
        },
        None => KubernetesApi::from_pod().ok_or(
            "service account of Kubernetes not found; run this in a pod that mounts one, or set kubernetes.api and kubernetes.token-file",
        )?,
    };
    if let Some(namespace) = config.text("kubernetes.namespace") {
        api.namespace = namespace.to_owned();
    }

    api.check().map_err(|error| error.to_string())?;
    Ok(api)
}

/// Returns the settings in a configuration with its defaults.
pub(super) fn settings(config: &Config) -> Result<KubernetesSettings, String> {
    let text = |name| config.text(name).map(str::to_owned);
    let template = config
        .text("kubernetes.pod-template-file.taskmanager")
        .map(read_template)
        .transpose()?
        .unwrap_or_default();
    let api = api(config)?;

    // The owner of a pod must be in the same namespace.
    let is_inside = KubernetesApi::from_pod()
        .is_some_and(|own| own.url == api.url && own.namespace == api.namespace);
    let own_pod = if is_inside {
        std::env::var("POD_NAME").or_else(|_| std::env::var("HOSTNAME")).ok()
    } else {
        None
    };
    let image = text("kubernetes.container.image.ref");
    if own_pod.is_none() && image.is_none() {
        return Err(format!(
            "a JobManager outside of the namespace {} needs kubernetes.container.image.ref",
            api.namespace
        ));
    }

    Ok(KubernetesSettings {
        cluster_id: text("kubernetes.cluster-id").unwrap_or_default(),
        state_folder: text("state.backend.rocksdb.localdir").unwrap_or_default(),
        disk: config.bytes("kubernetes.taskmanager.disk.size"),
        api,
        own_pod,
        image,
        template,
    })
}

fn read_template(path: &str) -> Result<PodTemplate, String> {
    let text = File::open(path)
        .and_then(|file| read_to_string(file.take(MAX_TEMPLATE_BYTES + 1)))
        .map_err(|error| format!("could not read the pod template {path}: {error}"))?;

    let invalid = |reason: String| format!("invalid pod template {path}: {reason}");
    if text.len() as u64 > MAX_TEMPLATE_BYTES {
        return Err(invalid(format!("expected at most {MAX_TEMPLATE_BYTES} bytes")));
    }
    parse(&text).and_then(PodTemplate::new).map_err(invalid)
}

fn parse(text: &str) -> Result<serde_json::Value, String> {
    // Kubernetes reads `0440` as an octal number.
    let options = serde_saphyr::options! { legacy_octal_numbers: true };

    // The parser's message quotes the file, which may have passwords.
    serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let line = error.location().map_or(1, |location| location.line());
        format!("expected one YAML document; check line {line}")
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn modes_of_files_are_octal() {
        let modes = super::parse("[0440, 0o440, 288, 0, '0440']").unwrap();
        assert_eq!(modes.to_string(), r#"[288,288,288,0,"0440"]"#);
    }
}
