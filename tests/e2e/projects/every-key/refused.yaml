name: refused
services:
  hooks:
    image: with-volume
    models: [small]
    post_start: [{command: "true"}]
    pre_start: [{command: "true"}]
    pre_stop: [{command: "true"}]
    use_api_socket: true
    provider: {type: absent}
models:
  small: {model: absent}
