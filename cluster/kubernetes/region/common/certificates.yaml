# Each region issues its certificates itself, from a copy of the Secret tidegate-authority.
apiVersion: batch/v1
kind: Job
metadata:
  name: tidegate-certificates
spec:
  template:
    spec:
      containers:
        - name: certificates
          args:
            - cluster
            - init
            - --secret=tidegate
            - --host=tidegate-jobmanager-east-0.example.com
            - --host=tidegate-jobmanager-east-1.example.com
            - --host=tidegate-jobmanager-west-0.example.com
            - --host=tidegate-jobmanager-west-1.example.com
            - --host=tidegate-jobmanager-eu-0.example.com
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: tidegate-renewal
spec:
  jobTemplate:
    spec:
      template:
        spec:
          containers:
            - name: certificates
              args:
                - cluster
                - init
                - --renew
                - --secret=tidegate
                - --host=tidegate-jobmanager-east-0.example.com
                - --host=tidegate-jobmanager-east-1.example.com
                - --host=tidegate-jobmanager-west-0.example.com
                - --host=tidegate-jobmanager-west-1.example.com
                - --host=tidegate-jobmanager-eu-0.example.com
