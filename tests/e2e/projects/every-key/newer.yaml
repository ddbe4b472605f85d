services:
  most:
    gpus: all
    label_file: variables
    pull_refresh_after: 1d
    volumes:
      - {type: volume, target: /labelled, volume: {labels: {kept: "yes"}}}
      - {type: bind, source: /run, target: /flat, bind: {recursive: disabled}}
