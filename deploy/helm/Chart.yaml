apiVersion: v2
name: rowlock
description: "Rowlock, a distributed task scheduler: its members and workers"
type: application
# 'make version' sets both versions.
version: 0.13.0
appVersion: "0.13.0"
# preStop sleeps without a shell.
kubeVersion: ">=1.31.0-0"
home: https://github.com/rowlock/rowlock
sources: [https://github.com/rowlock/rowlock]
keywords: [tasks, queue, scheduler, cron, workflows]
