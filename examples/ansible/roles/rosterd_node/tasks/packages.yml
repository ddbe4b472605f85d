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

- name: Install the packages
  when: >-
    rosterd_node_files | map('basename') | map('regex_replace', '^', 'installed ')
    is not subset(rosterd_node_installed.stdout_lines)
  block:
    - name: Update the package lists
      ansible.builtin.apt:
        update_cache: true
        cache_valid_time: 86400

    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /var/cache/apt/archives/
        mode: "0644"
      loop: "{{ rosterd_node_files }}"

    # The module apt takes one file at a time, but the two packages can only be upgraded together.
    - name: Install the packages and what they need # noqa: command-instead-of-module
      ansible.builtin.command:
        cmd: >-
          apt-get install --yes --no-install-recommends --option DPkg::Lock::Timeout=300
          ./{{ rosterd_node_files | map('basename') | join(' ./') }}
        chdir: /var/cache/apt/archives
      environment:
        DEBIAN_FRONTEND: noninteractive
      changed_when: true
