---
# Installs rosterd_node_packages. The balancer's role uses these tasks too.
- name: Require one version of each package
  ansible.builtin.assert:
    that: rosterd_node_files | length == rosterd_node_packages | length
    fail_msg: "{{ rosterd_node_folder }} must have one .deb file of each of: {{ rosterd_node_packages | join(', ') }}"
    quiet: true

- name: List the installed packages
  ansible.builtin.command:
    argv: [dpkg-query, --show, '--showformat=${db:Status-Status} ${Package}_${Version}_${Architecture}.deb\n', rosterd*]
  register: rosterd_node_installed
  check_mode: false
  changed_when: false
  failed_when: rosterd_node_installed.rc > 1

# A rebuilt package has the same version, so the machine keeps the files that it has installed.
- name: Compare the packages with the installed ones
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ rosterd_node_kept }}/{{ (item | basename).split('_') | first }}.deb"
    mode: "0644"
  loop: "{{ rosterd_node_files }}"
  loop_control:
    label: "{{ item | basename }}"
  register: rosterd_node_compared
  check_mode: true
  diff: false

- name: Install the packages
  when: >-
    rosterd_node_compared is changed
    or rosterd_node_files | map('basename') | map('regex_replace', '^', 'installed ')
    is not subset(rosterd_node_installed.stdout_lines)
  block:
    - name: Update the package lists
      ansible.builtin.apt:
        update_cache: true
        cache_valid_time: 86400

    # Debian would start it without a listener, and an operator's keepalived would give it the shared address.
    - name: Install HAProxy if it is missing, and do not start it
      ansible.builtin.apt:
        name: haproxy
        install_recommends: false
        policy_rc_d: 101
        lock_timeout: 300
      register: rosterd_node_haproxy
      when: "'rosterd' in rosterd_node_packages"

    - name: Disable that HAProxy until the swap # noqa: no-handler
      ansible.builtin.systemd:
        name: haproxy
        enabled: false
      when: rosterd_node_haproxy is changed and not ansible_check_mode

    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /var/cache/apt/archives/
        mode: "0644"
      loop: "{{ rosterd_node_files }}"
      diff: false

    # The module apt takes one file at a time, but the two packages can only be upgraded together.
    - name: Install the packages and what they need # noqa: command-instead-of-module
      ansible.builtin.command:
        cmd: >-
          apt-get install --yes --reinstall --no-install-recommends --option DPkg::Lock::Timeout=300
          ./{{ rosterd_node_files | map('basename') | join(' ./') }}
        chdir: /var/cache/apt/archives
      environment:
        DEBIAN_FRONTEND: noninteractive
      changed_when: true

    - name: Make a folder for the installed packages
      ansible.builtin.file:
        path: "{{ rosterd_node_kept }}"
        state: directory
        mode: "0755"
      diff: false

    - name: Keep the installed packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: "{{ rosterd_node_kept }}/{{ (item | basename).split('_') | first }}.deb"
        mode: "0644"
      loop: "{{ rosterd_node_files }}"
      diff: false
